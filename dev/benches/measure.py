"""Measures the figures of docs/reference/performance.md, and writes them there, and a summary into the README.

The page names the commands: each paragraph `$ COMMAND` is followed by the tables that it prints, which
this script replaces. It shows the rest of the output, and notes the date behind the command.
"""

import argparse
import os
import platform
import re
import shlex
import shutil
import subprocess
import sys
import tomllib
from datetime import date
from decimal import Decimal
from functools import cache
from itertools import dropwhile, groupby
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).resolve().parents[2]
PAGE = ROOT / "docs/reference/performance.md"
README = ROOT / "README.md"
SUMMARY_HEAD = "| summary |"
# The first cells of the tables that the summary is taken from.
KILL = "`kill -9`, until all have dropped it"
SILENCE = "a silent host, until all have dropped it"
REST = "a node at rest (÷ serf)"
TOPIC_RATE = "all of 32 nodes publish | highest rate, messages a second"


class Cell(NamedTuple):
    """A cell in the first row of a table that begins with `row`."""

    row: str
    column: str


class Headline(NamedTuple):
    """A row of the README. All its figures are from one table, and so from one experiment."""

    label: str
    table: str
    ours: Cell
    peers: dict[str, Cell]


def beside_tokio(label: str, layer: str) -> Headline:
    tokio = Cell("tcp/own-1KiB | tokio, buffered by hand", "result")
    return Headline(label, "case", Cell(f"tcp/own-1KiB | rumormill, {layer}", "result"), {"plain tokio": tokio})


def beside_tarpc(load: str) -> Headline:
    peers = {"tarpc with TLS": Cell(load, "tarpc with TLS"), "plain tarpc": Cell(load, "tarpc")}
    return Headline(f"calls/s, {load}", "calls/s over tcp", Cell(load, "rumormill"), peers)


def beside_serf(label: str, table: str, column: str) -> Headline:
    return Headline(label, table, Cell("tcp and udp", column), {"serf": Cell("serf", column)})


SUMMARY = [
    beside_tokio("messages/s of 1 KiB, plain `tcp` transport", "transport"),
    beside_tokio("the same through an endpoint", "endpoint"),
    *map(beside_tarpc, ["1 caller, 64 B", "64 callers, 64 B", "4 callers, 1 MB"]),
    Headline(
        "messages/s of a topic, 32 publishing processes",
        "a process for each node",
        Cell(TOPIC_RATE, "rumormill"),
        {"plain nats-server": Cell(TOPIC_RATE, "nats-server")},
    ),
    beside_serf("seconds until 10 nodes have dropped a killed one", KILL, "mean"),
    beside_serf("seconds until they have dropped a silent host", SILENCE, "mean"),
    beside_serf("bytes/s of an idle node", REST, "bytes/s"),
    beside_serf("its resident MB", REST, "resident MB"),
]
COMMAND = re.compile(r"`\$ ([^`]+)`(, measured on .*)?")
HEADING = re.compile(r"^(`\$ (?!machine`).*`, measured on \S+ with version \S+)(?: on (.*))?:$", re.MULTILINE)
PROCESSOR = re.compile(r"^\| processor \| (.*) \|$", re.MULTILINE)
# The programs that can run beside those of another commit.
WITH_BASELINE = ["broadcast", "calls"]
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
    if name in ("handlers.py", "hosts.py"):
        return [sys.executable, f"dev/benches/{name}", build("-p", "rumormill") / "rumormill"]
    if name == "links.py":
        return [sys.executable, "dev/benches/links.py", *program("link")]
    if name == "overload.py":
        return [sys.executable, "dev/benches/overload.py"]
    if name in SIMULATIONS:
        return [build("-p", "rumormill-simulator", *(f"--bin={it}" for it in SIMULATIONS)) / name]
    feature = "simulated" if name == "members" else "tarpc"
    return [build("--manifest-path", "dev/benches/Cargo.toml", "--features", feature, f"--bin={name}") / name]


def processor() -> str:
    model = re.search(r"model name\s*: (.*)", Path("/proc/cpuinfo").read_text())
    return f"{len(os.sched_getaffinity(0))} cores of {model[1] if model else platform.machine()}"


def machine() -> str:
    """Returns a table of the processor and the versions."""
    packages = tomllib.loads((ROOT / "dev/benches/Cargo.lock").read_text())["package"]
    peers = [f"{it['name']} {it['version']}" for it in packages if it["name"] in PEER_CRATES]
    for name, option in [("nats-server", "--version"), ("serf", "version")]:
        peers.append(f"{name} {version_in(output(name, option))}")
    incremental = ", incremental" if os.environ.get("CARGO_INCREMENTAL") == "1" else ""
    return "\n".join(
        [
            "| machine | |",
            "|---|---|",
            f"| processor | {processor()} |",
            f"| system | Linux {version_in(platform.release())}, Rust {version_in(output('rustc', '--version'))} |",
            f"| build | the release profile{incremental} |",
            f"| peers | {', '.join(peers)} |",
        ]
    )


def version_in(text: str) -> str:
    version = re.search(r"\d+(\.\d+)+", text)
    return version[0] if version else "of an unknown version"


def measure(command: str, baseline: Path | None) -> list[str]:
    """Runs a command, shows its output, and returns its tables, without those that compare with the baseline."""
    name, *arguments = shlex.split(command)
    if baseline and name in WITH_BASELINE:
        arguments += ["--baseline", str(baseline.resolve() / name)]
    print(f"--> {command}", flush=True)
    text = machine() if name == "machine" else output(*program(name), *arguments)
    print(text, flush=True)
    return [table for table in tables_of(text) if "÷ baseline" not in table]


def tables_of(text: str) -> list[str]:
    groups = groupby(text.splitlines(), key=lambda line: line.startswith("|"))
    return ["\n".join(lines) for is_table, lines in groups if is_table]


def command_in(paragraph: str) -> str | None:
    match = COMMAND.fullmatch(paragraph)
    return match[1] if match else None


def replace_output(page: str, command: str, tables: list[str]) -> str:
    paragraphs = page.rstrip("\n").split("\n\n")
    start = [command_in(paragraph) for paragraph in paragraphs].index(command)
    rest = dropwhile(lambda paragraph: paragraph.startswith("|"), paragraphs[start + 1 :])
    version = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["version"]
    heading = f"`$ {command}`, measured on {date.today()} with version {version}"
    heading += ":" if command == "machine" else f" on {processor()}:"
    renewed = "\n\n".join([*paragraphs[:start], heading, *tables, *rest]) + "\n"
    return name_processors(renewed, usual_processor(page))


def usual_processor(page: str) -> str:
    match = PROCESSOR.search(page)
    return match[1] if match else sys.exit(f"{PAGE.name} has no table of the machine")


def name_processors(page: str, former: str) -> str:
    """Names the processor behind each command that ran on another than the page's. `former` was the page's so far."""

    def heading(match: re.Match[str]) -> str:
        used = match[2] or former
        return f"{match[1]}:" if used == usual_processor(page) else f"{match[1]} on {used}:"

    return HEADING.sub(heading, page)


def figure(table: str, cell: Cell) -> str:
    """Returns the number at the start of a cell, rounded to two digits."""
    head, *rows = table.splitlines()
    row = next(row for row in rows if row.startswith(f"| {cell.row} |"))
    cells = dict(zip(head[2:-2].split(" | "), row[2:-2].split(" | "), strict=True))
    number = float(re.split(r"[^\d. ]", cells[cell.column])[0].replace(" ", ""))
    return f"{Decimal(f'{number:.1e}'):,f}"


def summary(page: str) -> str:
    """Returns the table of SUMMARY."""
    lines = [f"{SUMMARY_HEAD} rumormill | peer |", "|---|--:|---|"]
    for headline in SUMMARY:
        table = next(it for it in tables_of(page) if it.startswith(f"| {headline.table} |"))
        peers = [f"{figure(table, cell)} ({peer})" for peer, cell in headline.peers.items()]
        lines.append(f"| {headline.label} | {figure(table, headline.ours)} | {'; '.join(peers)} |")
    return "\n".join(lines)


def write_summary() -> None:
    table = summary(PAGE.read_text())
    paragraphs = README.read_text().split("\n\n")
    README.write_text("\n\n".join(table if text.startswith(SUMMARY_HEAD) else text for text in paragraphs))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("words", nargs="*", help="run only these commands, or those that contain one of these words")
    parser.add_argument("--baseline", type=Path, help="a folder with `calls` and `broadcast` of another commit")
    arguments = parser.parse_args()
    words = arguments.words
    commands = [command for line in PAGE.read_text().splitlines() if (command := command_in(line))]
    if unknown := [word for word in words if not any(word in command for command in commands)]:
        parser.error(f"no command of {PAGE.name} contains '{unknown[0]}'")
    # Debian installs nats-server and nft there.
    os.environ["PATH"] += ":/usr/sbin"
    if missing := [tool for tool in TOOLS if not shutil.which(tool)]:
        sys.exit(f"the benchmarks need {', '.join(missing)}: install what is missing, or add its folder to PATH")
    # A whole command selects only itself, even if a longer one contains it.
    parts = [word for word in words if word not in commands]
    commands = [it for it in commands if not words or it in words or any(part in it for part in parts)]
    for command in commands:
        tables = measure(command, arguments.baseline)
        PAGE.write_text(replace_output(PAGE.read_text(), command, tables))
        write_summary()


if __name__ == "__main__":
    main()
