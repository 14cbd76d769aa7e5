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
SUMMARY_HEAD = "| summary | rumormill | peer |"
KILL = "`kill -9`, until all have dropped it"
SILENCE = "a silent host, until all have dropped it"
REST = "a node at rest (÷ serf)"
MOST = "the same: most messages a second with all delivered and p99 under 100 ms"
# A label, the first cell of a table, the row and column of our figure, the peer, and the row and column of its figure.
SUMMARY = [
    ("until 10 nodes have dropped a killed one", KILL, ("tcp and udp", 3), "serf: ", ("serf", 3)),
    ("until they have dropped a silent host", SILENCE, ("tcp and udp", 3), "serf: ", ("serf", 3)),
    ("bytes/s of an idle node", REST, ("tcp and udp", 2), "serf: ", ("serf", 2)),
    ("its resident MB", REST, ("tcp and udp", 4), "serf: ", ("serf", 4)),
    *((load, "load", (load, 1), "", (load, 2)) for load in ("1 caller, 64 B", "64 callers, 64 B", "4 callers, 1 MB")),
    ("messages/s of a topic, 32 publishing nodes", "messages of 256 B", (MOST, 1), "nats-server: ", (MOST, 2)),
]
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


def summary(page: str) -> str:
    """Returns the table of SUMMARY. Each figure is from the first row of its name, without its ratio."""
    rows = dict(reversed(list(rows_of(page))))

    def figure(table: str, row: str, column: int) -> str:
        return rows[f" {table} ", f" {row} "].split("|")[column + 1].split("(")[0].strip()

    lines = [SUMMARY_HEAD, "|---|---|---|"]
    for label, table, ours, peer, theirs in SUMMARY:
        lines.append(f"| {label} | {figure(table, *ours)} | {peer}{figure(table, *theirs)} |")
    return "\n".join(lines)


def write_summaries() -> None:
    table = summary(PAGE.read_text())
    for path in PAGE, README:
        paragraphs = path.read_text().split("\n\n")
        path.write_text("\n\n".join(table if text.startswith(SUMMARY_HEAD) else text for text in paragraphs))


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
    write_summaries()


if __name__ == "__main__":
    main(sys.argv[1:])
