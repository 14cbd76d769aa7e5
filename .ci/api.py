#!/usr/bin/env python3
"""Prints the public API of the crate `rumormill`, from the pages that rustdoc has written to a folder.

Each line that begins at the margin is an item. Its fields, variants, methods and traits follow.
"""

import html
import re
import sys
from collections.abc import Iterator
from pathlib import Path

# The sections after these list what the compiler and other crates add.
FOREIGN_SECTIONS = r'<h2 id="(?:synthetic-implementations|blanket-implementations|foreign-impls|implementors)"'


def text(markup: str) -> str:
    markup = re.sub(r'<summary.*?</summary>|<a href="#" class="tooltip".*?</a>', "", markup)
    return html.unescape(re.sub(r"<[^>]+>", "", markup.replace('<div class="where">', " ")))


def one_line(markup: str) -> str:
    return " ".join(text(markup).split()).replace("( ", "(").replace(", )", ")").rstrip(",")


def describe(page: str) -> Iterator[str]:
    page = re.split(FOREIGN_SECTIONS, page)[0]
    declaration = re.search(r'<pre class="rust item-decl">(.*?)</pre>', page, re.DOTALL)
    if declaration:
        yield from filter(str.strip, text(declaration[1]).splitlines())
    own, _, traits = page.partition('<h2 id="trait-implementations"')
    own = own.partition('<h2 id="implementations"')[2].partition('<h2 id="deref-methods')[0]
    yield from sorted(map(one_line, re.findall(r'<h4 class="code-header">(.*?)</h4>', own, re.DOTALL)))
    headers = map(one_line, re.findall(r'<h3 class="code-header">(.*?)</h3>', traits, re.DOTALL))
    names = sorted({re.sub(r"^impl(<.*?>)? | for .*", "", header) for header in headers})
    if names:
        yield "impl " + ", ".join(names)


def main() -> None:
    docs = Path(sys.argv[1])
    items = re.findall(r'<li><a href="([^"]+\.html)">([^<]+)</a>', (docs / "all.html").read_text())
    for file, path in sorted(items, key=lambda item: item[1].rpartition("::")):
        print(path)
        for line in describe((docs / file).read_text()):
            print("    " + line)


if __name__ == "__main__":
    main()
