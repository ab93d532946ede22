#!/usr/bin/env python3
"""Builds the manual with mdBook, with the scenario documents as its last chapter, and checks the book's links.

usage: book.py TARGET_DIR SCENARIO_DOCS
"""

import html
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path
from urllib.parse import unquote

ROOT = Path(__file__).resolve().parent.parent
INDEX = Path("docs/README.md")
LINK = re.compile(r"\]\((?![a-z]+:)([^)#\s]+)(#[^)\s]*)?\)")
ITEM = re.compile(r"- \[(.+?)\]\(([^)#]+\.md)\)")


def main() -> None:
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    book = Path(sys.argv[1]) / "book"
    shutil.rmtree(book, ignore_errors=True)
    pages = book / "pages"
    contents, listed = table_of_contents()
    others = [page for page in copy_pages(listed, pages) if page not in listed]
    contents += add_scenarios(Path(sys.argv[2]), pages / "scenarios")
    (pages / "SUMMARY.md").write_text("\n".join(with_other_pages(contents, others)) + "\n")
    shutil.copy(ROOT / "docs/book.toml", book)
    subprocess.run(["mdbook", "build", book], check=True)
    # mdBook copies the first page to the root, where its links would lead nowhere.
    (book / "html/index.html").write_text('<meta http-equiv="refresh" content="0; url=docs/index.html">\n')
    check_links(book / "html")
    print(f"The book begins at {book / 'html/index.html'}")


def table_of_contents() -> tuple[list[str], list[Path]]:
    """The lines of SUMMARY.md, and their pages: a part for each section of the index, and a chapter for each item."""
    lines, pages = [f"[The manual]({in_book(INDEX)})"], [INDEX]
    for line in (ROOT / INDEX).read_text().splitlines():
        if line.startswith("## "):
            lines += ["", line[1:], ""]
        elif item := ITEM.match(line):
            pages.append(resolve(INDEX, item[2]))
            lines.append(f"- [{item[1]}]({in_book(pages[-1])})")
    return lines, pages


def resolve(page: Path, link: str) -> Path:
    """The file of the repository that a link shows."""
    target = Path(os.path.normpath(page.parent / link))
    return target / "README.md" if (ROOT / target / "README.md").exists() else target


def in_book(file: Path) -> Path:
    """mdBook renames a README.md, but not the links to it. The root's index.html is not a page."""
    if file == Path("README.md"):
        return Path("project.md")
    return file.with_name("index.md") if file.name == "README.md" else file


def copy_pages(listed: list[Path], to: Path) -> list[Path]:
    """Copies the pages, and all that they link to. Returns the pages."""
    files = list(listed)
    for file in files:
        copy = to / in_book(file)
        copy.parent.mkdir(parents=True, exist_ok=True)
        if (ROOT / file).is_dir():
            shutil.copytree(ROOT / file, copy, dirs_exist_ok=True, ignore=shutil.ignore_patterns("target"))
        elif file.suffix != ".md":
            shutil.copy(ROOT / file, copy)
        else:
            text = (ROOT / file).read_text()
            for link, anchor in set(LINK.findall(text)):
                target = resolve(file, link)
                text = text.replace(f"]({link}{anchor})", f"]({os.path.relpath(in_book(target), file.parent)}{anchor})")
                if target not in files:
                    files.append(target)
            copy.write_text(text)
    return [file for file in files if file.suffix == ".md"]


def with_other_pages(contents: list[str], others: list[Path]) -> list[str]:
    """Puts each page that the index does not list below the nearest README.md that it does list, or else at the end."""
    lines = list(contents)
    for page in sorted(others, reverse=True):
        title = (ROOT / page).read_text().splitlines()[0].lstrip("# ")
        entry = f"[{title}]({in_book(page)})"
        owners = [f"]({parent / 'index.md'})" for parent in page.parents if parent != INDEX.parent]
        places = [place for owner in owners for place, line in enumerate(lines) if line[:2] == "- " and owner in line]
        if places:
            lines.insert(places[0] + 1, f"  - {entry}")
        else:
            lines += ["", entry]
    return lines


def add_scenarios(source: Path, to: Path) -> list[str]:
    """Copies the scenario documents, and returns their lines of SUMMARY.md."""
    shutil.copytree(source / "diagrams", to / "diagrams", ignore=shutil.ignore_patterns("*.puml"))
    index = (source / "index.md").read_text()
    lines = ["", "# Scenarios", "", "- [Scenarios and their trace tables](scenarios/index.md)"]
    for title, name in re.findall(r"^\d+\. \[(.*)\]\((\S+)\.md\) ", index, re.MULTILINE):
        shutil.copy(source / f"{name}.md", to)
        # The chapter gets the name of the interactive page.
        shutil.copy(source / f"{name}.html", to / f"{name}.page.html")
        index = index.replace(f"]({name}.html)", f"]({name}.page.html)")
        # A scenario file runs twice, under one title.
        kind = " (whole nodes)" if "whole" in name and any(f"[{title}]" in line for line in lines) else ""
        lines.append(f"  - [{title}{kind}](scenarios/{name}.md)")
    (to / "index.md").write_text(index)
    return lines


def check_links(site: Path) -> None:
    texts = {page: page.read_text() for page in site.rglob("*.html") if not page.name.endswith(".page.html")}
    broken = []
    for page, text in texts.items():
        content = text.partition("<main>")[2].partition("</main>")[0]
        for link in re.findall(r'<(?:a|img) [^>]*?(?:href|src)="(?![a-z]+:)([^"]*)"', content):
            file, _, anchor = unquote(html.unescape(link)).partition("#")
            target = Path(os.path.normpath(page.parent / file)) if file else page
            if not target.exists() or (anchor and f'id="{anchor}"' not in texts.get(target, "")):
                broken.append(f"{page.relative_to(site)}: {link}")
    if broken:
        sys.exit("links of the book that lead nowhere:\n" + "\n".join(broken))


if __name__ == "__main__":
    main()
