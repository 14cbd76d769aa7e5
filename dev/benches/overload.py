"""Runs the tests of overload in virtual time, and prints the worst figures of each as a Markdown table.

The argument is the number of seeds, by default 30.
The tests print their figures as `NAME=VALUE`. The exit code is 1 if one of them has failed.
"""

import os
import re
import subprocess
import sys
from collections import defaultdict

SEEDS = int(sys.argv[1]) if sys.argv[1:] else 30
# With the whole workspace, cargo uses what the README's command has built.
TESTS = ["cargo", "test", "--locked", "--workspace", "--test", "integration", "--", "--show-output"]
FILTERS = ["overload::calls::", "overload::streams::", "overload::topics::"]
COLUMNS = {
    "share": "useful ÷ capacity",
    "copies": "bytes ÷ payload",
    "recovery": "back to normal, s",
    "lag_ms": "added wait, ms",
}


def main() -> None:
    figures: dict[str, dict[str, list[str]]] = defaultdict(lambda: defaultdict(list))
    for seed in range(SEEDS):
        environment = {**os.environ, "SEED": str(seed), "SEED_FACTOR": "1"}
        run = subprocess.run([*TESTS, *FILTERS], env=environment, capture_output=True, text=True, check=False)
        if run.returncode != 0:
            sys.exit(run.stdout + run.stderr)
        for test, output in re.findall(r"---- \S+::(\w+) stdout ----\n(.*?)\n\n", run.stdout, re.DOTALL):
            for name, value in re.findall(r"(\w+)=([\d.]+)", output):
                if name in COLUMNS:
                    figures[test.replace("_", " ")][name].append(value)
    print(f"| the worst case (seeds: {SEEDS}) | {' | '.join(COLUMNS.values())} |\n{'|---' * (1 + len(COLUMNS))}|")
    for test, values in sorted(figures.items()):
        ordered = [sorted(values[name], key=float, reverse=name != "share") for name in COLUMNS]
        print(f"| {test} | {' | '.join(next(iter(column), '-') for column in ordered)} |")


if __name__ == "__main__":
    main()
