#!/usr/bin/env python3
"""Runs the model of the handshake with ProVerif, which has to be on the path.

It fails unless the proofs hold, honest runs complete, and each limit and each weakening has an attack.
"""

import argparse
import re
import shutil
import subprocess
import sys
import tempfile
import tomllib
from dataclasses import dataclass
from pathlib import Path

FOLDER = Path(__file__).resolve().parent
SECURITY_PAGE = FOLDER.parents[1] / "docs/operate/security.md"
QUERY = re.compile(r"^\(\* (proof|limit|run) ([\w-]+): (.*?) \*\)\n(query .*?\.)$", re.MULTILINE | re.DOTALL)
# A result in parentheses is a remark on a weaker form of the query.
VERDICT = re.compile(r"^RESULT (?!\().* (is true|is false|cannot be proved)\.$", re.MULTILINE)
OUTCOMES = {"proof": "proved", "limit": "known limit", "run": "completes", "weakening": "attack found"}
QUERY_TIMEOUT_SECONDS = 300


@dataclass(frozen=True)
class Check:
    """One query, and the protocol of which it is asked."""

    kind: str
    name: str
    protocol: str
    query: str


def read(path: Path) -> str:
    return path.read_text(encoding="utf-8")


def read_queries(protocol: str) -> list[Check]:
    text = read(FOLDER / "queries.pv")
    page = " ".join(read(SECURITY_PAGE).split())
    checks = []
    for kind, name, sentence, query in QUERY.findall(text):
        if kind != "run" and " ".join(sentence.split()) not in page:
            sys.exit(f"security.md lacks the sentence of {name}: {sentence}")
        checks.append(Check(kind, name, protocol, query))
    if len(checks) != len(re.findall(r"^\s*query\b", text, re.MULTILINE)):
        sys.exit("each query of queries.pv needs a comment with its kind, its name and a sentence")
    return checks


def read_weakenings(protocol: str, queries: list[Check]) -> list[Check]:
    proofs = {check.name: check.query for check in queries if check.kind == "proof"}
    weakenings = tomllib.loads(read(FOLDER / "weakenings.toml"))["weakening"]
    if unmatched := proofs.keys() ^ {weakening["breaks"] for weakening in weakenings}:
        sys.exit(f"these need both a proof and a weakening that breaks it: {', '.join(sorted(unmatched))}")
    checks = []
    for weakening in weakenings:
        if protocol.count(weakening["old"]) != 1:
            sys.exit(f"protocol.pvl has to contain this text of weakenings.toml once: {weakening['old']}")
        weakened = protocol.replace(weakening["old"], weakening["new"])
        name = f"{weakening['breaks']}, if {weakening['name']}"
        checks.append(Check("weakening", name, weakened, proofs[weakening["breaks"]]))
    return checks


def run_proverif(check: Check) -> str:
    """Returns the output of ProVerif, or why there is none."""
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "protocol.pvl").write_text(check.protocol, encoding="utf-8")
        Path(folder, "query.pv").write_text(f"{check.query}\nprocess World\n", encoding="utf-8")
        command = ["proverif", "-lib", f"{FOLDER}/primitives", "-lib", f"{folder}/protocol", f"{folder}/query.pv"]
        try:
            result = subprocess.run(command, capture_output=True, text=True, timeout=QUERY_TIMEOUT_SECONDS)
        except subprocess.TimeoutExpired:
            return f"ProVerif did not end within {QUERY_TIMEOUT_SECONDS} s"
    return result.stdout + result.stderr


def report(check: Check, output: str) -> bool:
    """Prints the outcome, and returns whether the check has passed. "Cannot be proved" never passes."""
    expected = "is true" if check.kind == "proof" else "is false"
    verdicts = VERDICT.findall(output)
    if verdicts == [expected]:
        print(f"{OUTCOMES[check.kind]:<13}{check.name}", flush=True)
        return True
    problem = f"the query {verdicts[0]}" if verdicts else "\n".join(output.splitlines()[-3:])
    print(f"{'FAILED':<13}{check.name}: {problem}", flush=True)
    return False


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("filter", nargs="?", default="", help="run only the checks with this text in their name")
    parser.add_argument("--verbose", action="store_true", help="print the output of ProVerif, with its attacks")
    arguments = parser.parse_args()
    if shutil.which("proverif") is None:
        sys.exit("proverif is not on the path; see dev/handshake/README.md")
    protocol = read(FOLDER / "protocol.pvl")
    queries = read_queries(protocol)
    checks = [check for check in queries + read_weakenings(protocol, queries) if arguments.filter in check.name]
    if not checks:
        sys.exit(f"no check has {arguments.filter!r} in its name")
    passed = 0
    for check in checks:
        output = run_proverif(check)
        if arguments.verbose:
            print(output)
        passed += report(check, output)
    print(f"{passed} of {len(checks)} checks passed")
    sys.exit(0 if passed == len(checks) else 1)


if __name__ == "__main__":
    main()
