"""Finds mistakes in an inventory. No message contains a value, because a value can be a secret."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Mapping

# These variables are not in use if they have no value. In any other, Jinja would make the text "None" of that.
OPTIONAL = {
    "kingbus_" + name
    for name in (
        "package", "first_source", "restart_source", "confirm_gtids", "lost", "node_options", "init_options",
        "prepare_options", "settings", "notify_url", "heartbeat_url", "near_node",
    )
}

# These variables must match a pattern, which the second text describes.
FORMS = {
    "kingbus_archive": (r"(file|s3)://", "a URL that begins with file:// or s3://"),
    "kingbus_dba_user": (r"[A-Za-z0-9_]+$", "a name of letters, digits and underscores"),
    "kingbus_dba_password": (r"\s*\S", "a password"),
}


def distance(a: str, b: str) -> int:
    """Returns how many characters one must add, remove, change or swap to turn a into b."""
    d = [[max(i, j) for j in range(len(b) + 1)] for i in range(len(a) + 1)]
    for i, x in enumerate(a, 1):
        for j, y in enumerate(b, 1):
            d[i][j] = min(d[i - 1][j] + 1, d[i][j - 1] + 1, d[i - 1][j - 1] + (x != y))
            if i > 1 and j > 1 and x == b[j - 2] and y == a[i - 2]:
                d[i][j] = min(d[i][j], d[i - 2][j - 2] + 1)
    return d[-1][-1]


def misspelt(names: Iterable[str], ours: list[str]) -> list[str]:
    """Returns a message for each name that is close to one of ours.

    Sites have names of their own, such as kingbus_archive_dir, so only a long name may be two edits away.
    """
    return [
        f"{name} is not a name of this collection. Did you mean {our}?"
        for name in names
        if name not in ours
        for our in ours
        if abs(len(name) - len(our)) <= 2
        and distance(name.lower().replace("-", "_"), our) <= (2 if len(our) >= 20 else 1)
    ]


def is_list(value: object) -> bool:
    return isinstance(value, (list, tuple))


def is_scalar(value: object) -> bool:
    return not (value is None or is_list(value) or isinstance(value, Mapping))


def text_problem(name: str, value: object) -> str:
    # A value with !vault is no str in some versions of Ansible, so this asks what the value is not.
    if not is_scalar(value) or isinstance(value, (int, float)):
        return "must be one text. Put it in quotes, because YAML reads 0123 as the number 83, and no as false"
    pattern, form = FORMS.get(name, ("", ""))
    return "" if re.match(pattern, str(value)) else f"must be set to {form}"


def mapping_problem(value: object) -> str:
    if not isinstance(value, Mapping):
        return "must be a mapping, like {name: value}"
    empty = any(item is None for item in value.values())
    # The keys are not named, because YAML reads {NAME=secret} as a key without a value.
    return 'has an entry without a value. Write each as name: "value"' if empty else ""


def problem(name: str, value: object, default: object) -> str:
    """Returns what is wrong with a value, or "". The default shows which type the variable has."""
    if name in OPTIONAL and not value:
        return ""
    if value is None:
        return "has no value. If the value begins with #, put it in quotes"
    if isinstance(default, bool):
        fits = str(value).lower() in ("true", "false", "yes", "no", "on", "off", "1", "0")
        return "" if fits else "must be true or false"
    if isinstance(default, int):
        return "" if re.fullmatch(r"[0-9]+(\.0)?", str(value)) else "must be a whole number"
    if is_list(default) or (name == "kingbus_overwrite" and is_list(value)):
        fits = value == "" or (is_list(value) and all(map(is_scalar, value)))
        return "" if fits else 'must be a list of texts, like ["a", "b"]. INI needs the quotes, and -e needs JSON'
    if name == "kingbus_settings" and is_list(value):  # the playbook merges several mappings
        return next(filter(None, map(mapping_problem, value)), "")
    if isinstance(default, Mapping):
        return mapping_problem(value)
    return text_problem(name, value)


def mistyped(values: Iterable[tuple[str, object]], defaults: Mapping[str, object]) -> list[str]:
    """Returns a message for each pair of a name and a value that the playbooks would misread."""
    problems = ((name, problem(name, value, defaults[name])) for name, value in values)
    return [f"{name} {text}." for name, text in problems if text]


class FilterModule:
    def filters(self) -> dict[str, Callable[..., list[str]]]:
        return {"kb_misspelt": misspelt, "kb_mistyped": mistyped}
