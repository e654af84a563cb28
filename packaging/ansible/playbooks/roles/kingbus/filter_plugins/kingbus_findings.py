"""Reads the output of `kingbus check --json`."""

from __future__ import annotations

import json
from collections.abc import Callable
from typing import Any, Dict

Finding = Dict[str, Any]


def findings(output: str, codes: list[str], servers: list[str]) -> list[Finding]:
    """Returns the findings with one of these codes, at one of these servers, unless they are accepted or intended."""
    report = json.loads(output)
    every = (f for kind in ("obstacles", "warnings", "remarks") for f in report.get(kind) or [])
    unsettled = (f for f in every if not (f.get("accepted") or f.get("intended")))
    return [f for f in unsettled if f["id"] in codes and f.get("server") in servers]


def describe(found: list[Finding]) -> list[str]:
    return [f"{f['server']}: {f['text']} ({f['id']})" for f in found]


def accept_commands(found: list[Finding]) -> list[str]:
    return sorted({f"kingbus finding accept {f['id']} {f['server']}" for f in found})


class FilterModule:
    def filters(self) -> dict[str, Callable[..., list[Any]]]:
        return {"kb_findings": findings, "kb_describe": describe, "kb_accept_commands": accept_commands}
