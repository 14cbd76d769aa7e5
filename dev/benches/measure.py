"""Measures the figures of docs/reference/performance.md, and writes them there, and a summary into the README.

The page names the commands: each paragraph `$ COMMAND` is followed by the tables that it prints, which
this script replaces. It shows the rest of the output, and notes the date behind the command. A command that fails
keeps its former tables, and the others still run.
"""

import argparse
import os
import platform
import re
import shlex
import shutil
import subprocess
import sys
import time
import tomllib
from datetime import date
from functools import cache
from itertools import dropwhile, groupby
from pathlib import Path

from report import EXIT_FAULT
from report import table as format_table

ROOT = Path(__file__).resolve().parents[2]
PAGE = ROOT / "docs/reference/performance.md"
README = ROOT / "README.md"
SUMMARY_HEAD = "| summary |"
COMMAND = re.compile(r"`\$ ([^`]+)`(, measured on .*)?")
HEADING = re.compile(r"^(`\$ (?!machine`).*`, measured on \S+ with version \S+)(?: on (.*))?:$", re.MULTILINE)
PROCESSOR = re.compile(r"^\| processor \| (.*) \|$", re.MULTILINE)
# The programs that can run beside those of another commit.
WITH_BASELINE = ["broadcast", "calls"]
# The program that each script starts.
SCRIPTS = {"handlers.py": "rumormill", "hosts.py": "rumormill", "links.py": "link"}
TOOLS = ["cargo", "ip", "nats-server", "nft", "serf"]
PEER_CRATES = ["tarpc", "tokio", "tokio-rustls", "tonic", "quinn"]


def output(*command: str | Path) -> str:
    """Runs a command in the root of the repository, and returns what it prints."""
    return subprocess.run(command, cwd=ROOT, check=True, stdout=subprocess.PIPE, text=True).stdout


@cache
def build(name: str) -> Path:
    """Builds a program with the release profile, and returns its path."""
    target = ROOT / os.environ.get("CARGO_TARGET_DIR", "target")
    if name == "rumormill":
        arguments = ["-p", name]
    else:
        feature = "simulated" if name == "members" else "tarpc,tonic"
        arguments = ["--manifest-path", "dev/benches/Cargo.toml", "--features", feature, f"--bin={name}"]
    output("cargo", "build", "--release", "--locked", "--target-dir", target, *arguments)
    return target / "release" / name


def executable(name: str, built: list[Path]) -> Path:
    """Returns the path of a program. Builds it unless a folder of `built` has it."""
    paths = [folder.resolve() / name for folder in built]
    return next(filter(Path.is_file, paths), None) or build(name)


def program(name: str, built: list[Path]) -> list[str | Path]:
    """Returns the words that start a command of the page."""
    if name == "summary.py":
        return [sys.executable, f"dev/benches/{name}", *(f"--built={folder.resolve()}" for folder in built)]
    if name in SCRIPTS:
        return [sys.executable, f"dev/benches/{name}", executable(SCRIPTS[name], built)]
    if name == "features":
        return [executable(name, built), executable("rumormill", built)]
    return [executable(name, built)]


def release() -> str:
    return tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["version"]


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


def run(command: str, built: list[Path], baseline: Path | None) -> tuple[str, int]:
    """Runs a command, shows its output and its duration, and returns the output and the exit code."""
    name, *arguments = shlex.split(command)
    if name == "machine":
        return machine(), 0
    if baseline and name in WITH_BASELINE:
        arguments += ["--baseline", str(baseline.resolve() / name)]
    words = [*program(name, built), *arguments]
    began = time.monotonic()
    result = subprocess.run(words, cwd=ROOT, check=False, stdout=subprocess.PIPE, text=True)
    print(f"{result.stdout}\n<-- {command}: {time.monotonic() - began:.0f} s", flush=True)
    return result.stdout, result.returncode


def measure(command: str, built: list[Path], baseline: Path | None) -> list[str]:
    """Renews the tables of a command, without those that compare with the baseline. Returns what went wrong."""
    print(f"--> {command}", flush=True)
    try:
        text, code = run(command, built, baseline)
    except (OSError, subprocess.CalledProcessError) as error:
        return [f"it has not run: {error}"]
    tables = [table for table in tables_of(text) if "÷ baseline" not in table]
    if code not in (0, EXIT_FAULT) or not tables:
        return [f"it has failed with the exit code {code}, and keeps its former tables"]
    PAGE.write_text(replace_output(PAGE.read_text(), command, tables))
    problems = [f"its rounds are too short or too few for {row}" for row in text.splitlines() if "| ~" in row]
    if code == EXIT_FAULT:
        problems.append("a cluster has timed out, lost a message or dropped a live member")
    return problems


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
    heading = f"`$ {command}`, measured on {date.today()} with version {release()}"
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


def cell(page: str, head: str, row: str, column: str) -> str:
    """Returns a cell of the table whose first column is named `head`, in the first row that begins with `row`."""
    for table in tables_of(page):
        names, *rows = (line[2:-2].split(" | ") for line in table.splitlines())
        for cells in rows:
            if names[0] == head and " | ".join([*cells, ""]).startswith(f"{row} | "):
                return cells[names.index(column)]
    raise LookupError(f"{PAGE.name} has no row '{row}' in the table '{head}'")


def summary_of(page: str) -> str:
    """Returns the table of the README. It repeats figures of the page, so that no quantity has two."""
    peers = re.search(r"^\| peers \| (.*) \|$", page, re.MULTILINE)
    versions = dict(peer.split(" ", 1) for peer in peers[1].split(", ")) if peers else {}
    serf, tarpc, nats = (f"{name} {versions[name]}" for name in ["serf", "tarpc", "nats-server"])

    def dropped(head: str) -> list[str]:
        return [cell(page, head, f"{system} | 10", "mean, s") for system in ["tcp and udp", "serf"]]

    def median(row: str) -> list[str]:
        return [cell(page, "figure", row, column).split(" (")[0].split(": ")[-1] for column in ["rumormill", "peer"]]

    def beside(head: str, row: str, peer: str) -> list[str]:
        return [cell(page, head, row, column).replace(" ", ",") for column in ["rumormill", peer]]

    killed = dropped("`kill -9`, until all have dropped it")
    silent = dropped("a silent host, until all have dropped it")
    broadcast = median("seconds for a broadcast among 100 nodes, p99")
    memory = median("resident MB of an idle node")
    calls = beside("calls/s over tcp", "1 caller, 64 B", "tarpc with TLS")
    latency = "all of 32 nodes publish, 200 a second | median latency, ms"
    topic = beside("a process for each node", latency, "nats-server")
    rows = [
        ("time until 10 nodes drop a killed process", killed, " s", serf),
        ("time until 10 nodes drop a silent host", silent, " s", serf),
        ("time for a broadcast to reach 100 nodes, p99", broadcast, " s", serf),
        ("resident memory of an idle node", memory, " MB", serf),
        ("calls per second from one caller, 64 B each", calls, "", f"{tarpc} with TLS"),
        ("median latency of a topic, 200 messages/s among 32 nodes", topic, " ms", f"{nats}, unencrypted"),
    ]
    cells = ([name, ours + unit, theirs + unit, peer] for name, (ours, theirs), unit, peer in rows)
    return format_table(["summary", "rumormill", "peer", "measured against"], cells)


def write_summary() -> None:
    table = summary_of(PAGE.read_text())
    for path in [PAGE, README]:
        paragraphs = path.read_text().split("\n\n")
        path.write_text("\n\n".join(table if text.startswith(SUMMARY_HEAD) else text for text in paragraphs))


def print_outdated() -> None:
    for line in PAGE.read_text().splitlines():
        if (command := command_in(line)) and f"with version {release()}" not in line:
            print(f"not yet measured with {release()}: {command}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("words", nargs="*", help="run only these commands, or those that contain one of these words")
    parser.add_argument("--baseline", type=Path, help="a folder with `calls` and `broadcast` of another commit")
    parser.add_argument("--built", type=Path, action="append", default=[], help="a folder of programs not to build")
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
    problems = []
    for command in commands:
        problems += [f"{command}: {problem}" for problem in measure(command, arguments.built, arguments.baseline)]
        try:
            write_summary()
        except LookupError as error:
            problems.append(f"{command}: the summary keeps its former figures: {error}")
    print_outdated()
    if problems:
        sys.exit("\n".join(problems))


if __name__ == "__main__":
    main()
