"""How the scripts print figures."""

import math
from collections.abc import Iterable
from decimal import Decimal

# The exit code of a script whose tables are complete, but show a fault of rumormill.
EXIT_FAULT = 3


def table(header: list[str], rows: Iterable[list[str]]) -> str:
    lines = ["| " + " | ".join(cells) + " |" for cells in [header, *rows]]
    return "\n".join([lines[0], "|---" * len(header) + "|", *lines[1:]])


def two_digits(number: float) -> str:
    """Formats 12345 as `12 000` and 1.234 as `1.2`, or returns a dash if there is no figure."""
    if not math.isfinite(number):
        return "-"
    return f"{Decimal(f'{number:.1e}'):,f}".replace(",", " ") if number else "0"


def ratio(ours: float, theirs: float) -> str:
    return f"{ours / theirs:.2f}" if theirs and math.isfinite(ours + theirs) else "-"
