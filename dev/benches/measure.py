"""Measures the figures of docs/reference/performance.md, and writes them there and into the README.

    python3 dev/benches/measure.py [WORD...]

The page names the commands: each paragraph `$ COMMAND` is followed by that command's output, which
this script replaces. With words, it runs only the commands that contain one of them.
"""

import os
import platform
import re
import shlex
import shutil
import subprocess
import sys
import tomllib
from collections.abc import Iterator
from datetime import date
from functools import cache
from itertools import groupby
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
PAGE = ROOT / "docs/reference/performance.md"
README = ROOT / "README.md"
COMMAND = re.compile(r"`\$ (.+)`")
SIMULATIONS = ["figures", "scale", "soak"]
TOOLS = ["cargo", "ip", "nats-server", "nft", "serf"]
PEER_CRATES = ["tarpc", "tokio", "tokio-rustls", "quinn"]


def output(*command: str | Path) -> str:
    """Runs a command in the root of the repository, and returns what it prints."""
    return subprocess.run(command, cwd=ROOT, check=True, stdout=subprocess.PIPE, text=True).stdout


@cache
def build(*arguments: str) -> Path:
    """Builds with the release profile, and returns the folder of the programs."""
    target = ROOT / os.environ.get("CARGO_TARGET_DIR", "target")
    output("cargo", "build", "--release", "--locked", "--target-dir", target, *arguments)
    return target / "release"


def program(name: str) -> list[str | Path]:
    """Builds what a command of the page needs, and returns the words that start it."""
    if name == "hosts.py":
        return [sys.executable, "dev/benches/hosts.py", build("-p", "rumormill") / "rumormill"]
    if name == "links.py":
        return [sys.executable, "dev/benches/links.py", *program("link")]
    if name == "overload.py":
        return [sys.executable, "dev/benches/overload.py"]
    if name in SIMULATIONS:
        return [build("-p", "rumormill-simulator", *(f"--bin={it}" for it in SIMULATIONS)) / name]
    return [build("--manifest-path", "dev/benches/Cargo.toml", "--features", "tarpc") / name]


def machine() -> str:
    """Returns a table of the processor and the versions."""
    model = re.search(r"model name\s*: (.*)", Path("/proc/cpuinfo").read_text())
    packages = tomllib.loads((ROOT / "dev/benches/Cargo.lock").read_text())["package"]
    peers = [f"{it['name']} {it['version']}" for it in packages if it["name"] in PEER_CRATES]
    for name, option in [("nats-server", "--version"), ("serf", "version")]:
        peers.append(f"{name} {version_in(output(name, option))}")
    incremental = ", incremental" if os.environ.get("CARGO_INCREMENTAL") == "1" else ""
    return "\n".join(
        [
            f"| measured on | {date.today()} |",
            "|---|---|",
            f"| processor | {len(os.sched_getaffinity(0))} cores of {model[1] if model else platform.machine()} |",
            f"| system | Linux {version_in(platform.release())}, Rust {version_in(output('rustc', '--version'))} |",
            f"| build | the release profile{incremental} |",
            f"| peers | {', '.join(peers)} |",
        ]
    )


def version_in(text: str) -> str:
    version = re.search(r"\d+(\.\d+)+", text)
    return version[0] if version else "of an unknown version"


def measure(command: str) -> list[str]:
    """Returns the output of a command as paragraphs: tables as they are, and other text in blocks."""
    name, *arguments = shlex.split(command)
    print(f"--> {command}", file=sys.stderr, flush=True)
    text = machine() if name == "machine" else output(*program(name), *arguments)
    paragraphs = []
    for part in text.split("\n\n"):
        for is_table, lines in groupby(part.strip("\n").splitlines(), key=lambda line: line.startswith("|")):
            block = "\n".join(line.rstrip() for line in lines)
            paragraphs.append(block if is_table else f"```text\n{block}\n```")
    return paragraphs


def replace_output(page: str, command: str, paragraphs: list[str]) -> str:
    before, heading, after = page.partition(f"`$ {command}`")
    rest = after.strip("\n").split("\n\n")
    while rest and rest[0].startswith(("|", "```text")):
        rest.pop(0)
    return before + "\n\n".join([heading, *paragraphs, *rest]).rstrip("\n") + "\n"


def rows_of(text: str) -> Iterator[tuple[tuple[str, str], str]]:
    """Yields the rows of all tables, each with the first cell of its table and its own first cell."""
    for paragraph in text.split("\n\n"):
        rows = [line for line in paragraph.splitlines() if line.startswith("| ")]
        for row in rows:
            yield (rows[0].split("|")[1], row.split("|")[1]), row


def copy_rows(readme: str, page: str) -> str:
    """Replaces each row of the README's figures with the first row of its name in that table of the page."""
    measured = dict(reversed(list(rows_of(page))))
    before, heading, after = readme.partition("\n## Figures\n")
    figures, next_heading, rest = after.partition("\n## ")
    for key, row in list(rows_of(figures)):
        figures = figures.replace(row, measured[key])
    return before + heading + figures + next_heading + rest


def main(words: list[str]) -> None:
    commands = [match[1] for line in PAGE.read_text().splitlines() if (match := COMMAND.fullmatch(line))]
    if unknown := [word for word in words if not any(word in command for command in commands)]:
        sys.exit(f"no command of {PAGE.name} contains '{unknown[0]}'\n\n{__doc__}")
    # Debian installs nats-server and nft there.
    os.environ["PATH"] += ":/usr/sbin"
    if missing := [tool for tool in TOOLS if not shutil.which(tool)]:
        sys.exit(f"the benchmarks need {', '.join(missing)}: install what is missing, or add its folder to PATH")
    commands = [command for command in commands if not words or any(word in command for word in words)]
    for command in commands:
        paragraphs = measure(command)
        PAGE.write_text(replace_output(PAGE.read_text(), command, paragraphs))
    README.write_text(copy_rows(README.read_text(), PAGE.read_text()))


if __name__ == "__main__":
    main(sys.argv[1:])
