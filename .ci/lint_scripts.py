#!/usr/bin/env python3
"""Checks the scripts that are new since 0.9.0 with shellcheck, ruff and mypy: a part of `make lint`.

Usage: lint_scripts.py DIRECTORY, in the root of the repository. ruff and mypy are installed into that directory.
"""

import shutil
import subprocess
import sys
import venv
from pathlib import Path

BASE = "37f49e19"  # the commit of 0.9.0
TOOLS = ("ruff==0.17.9", "mypy==2.5.0")


def git(*args: str) -> set[str]:
    """Returns the paths that a command of git lists."""
    done = subprocess.run(["git", *args], stdout=subprocess.PIPE, text=True, check=False)
    if done.returncode != 0:
        sys.exit("the scripts were not checked: use a clone with its history (git fetch --unshallow)")
    return set(done.stdout.split("\0")) - {""}


def new_files() -> list[Path]:
    """Returns the files that BASE lacks, also those that are not committed yet."""
    now = git("ls-files", "-z", "--cached", "--others", "--exclude-standard")
    paths = map(Path, sorted(now - git("ls-tree", "-z", "-r", "--name-only", BASE)))
    return [path for path in paths if path.is_file()]


def is_script(path: Path, suffix: str, interpreters: set[bytes]) -> bool:
    """Tells a language by the suffix of a file, or else by its first line."""
    if path.suffix:
        return path.suffix == suffix
    with path.open("rb") as file:
        line = file.readline(200)
    return line.startswith(b"#!") and not interpreters.isdisjoint(line.replace(b"/", b" ").split())


def install(cache: Path) -> Path:
    """Installs TOOLS once for each version of them and of Python, and returns the directory of the programs."""
    home = cache / "-".join((sys.implementation.cache_tag, *TOOLS)).replace("==", "-")
    if not (home / "installed").exists():
        venv.create(home, clear=True, with_pip=True)
        subprocess.run([home / "bin/pip", "install", "--quiet", "--disable-pip-version-check", *TOOLS], check=True)
        (home / "installed").touch()
    return home / "bin"


def main() -> int:
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    if not shutil.which("shellcheck"):
        sys.exit("the scripts were not checked: install shellcheck")
    cache, files = Path(sys.argv[1]), new_files()
    shell = [path for path in files if is_script(path, ".sh", {b"sh", b"bash"})]
    python = [path for path in files if is_script(path, ".py", {b"python", b"python3"})]
    tools = install(cache)
    commands: list[list[str | Path]] = [
        ["shellcheck", "--external-sources", *shell],
        [tools / "ruff", "check", "--no-cache", *python],
        [tools / "ruff", "format", "--no-cache", "--diff", *python],
    ]
    for path in python:  # scripts in different directories may have the same name, which one run of mypy refuses
        commands.append([tools / "mypy", "--strict", "--cache-dir", cache / "mypy", path])
    return max(subprocess.run(command, check=False).returncode for command in commands)


if __name__ == "__main__":
    sys.exit(main())
