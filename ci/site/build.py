"""The manual as a site: `make docs` runs `python ci/site/build.py GENERATOR DIRECTORY`.

The pages keep the paths that they have in the repository, so their links need no second form.
A source file to which a page links becomes a page too. The site is written to DIRECTORY/html.
"""

import json
import re
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Final

HERE: Final = Path(__file__).resolve().parent
ROOT: Final = HERE.parents[1]
CONTENTS: Final = Path("docs/README.md")
LINK: Final = re.compile(r"(?<=\]\()(?![a-z]+:)[^)#\s]+")
"""The file that a relative link names."""
PICTURES: Final = {".png", ".svg", ".webp"}
LESSONS: Final = "docs/library/lessons.md"


def resolve(page: Path, link: str) -> Path:
    """Return the file that a page links to, relative to the root."""
    target = (ROOT / page.parent / link).resolve()
    if not target.is_file():
        sys.exit(f"{page}: the link to {link} leads to no file")
    return target.relative_to(ROOT)


def staged_name(file: str) -> str:
    """Return the name under which a file is part of the site."""
    return file if Path(file).suffix in {".md", *PICTURES} else f"{file}.md"


def stage(file: Path, pages: Path) -> None:
    """Copy a file to the generator's input, with all files that can be reached from it."""
    source, target = ROOT / file, pages / staged_name(str(file))
    if target.exists():
        return
    target.parent.mkdir(parents=True, exist_ok=True)
    if file.suffix in PICTURES:
        shutil.copy(source, target)
    elif file.suffix == ".md":
        # The odd parts are code, in which brackets are no links.
        parts = re.split(r"(?ms)(^ *```.*?^ *```$|`[^`\n]*`)", source.read_text())
        links = [link for prose in parts[::2] for link in LINK.findall(prose)]
        parts[::2] = [LINK.sub(lambda link: staged_name(link[0]), prose) for prose in parts[::2]]
        target.write_text("".join(parts))
        for link in links:
            stage(resolve(file, link), pages)
    else:
        code = f"`````{file.suffix[1:]}\n{source.read_text()}`````\n"
        target.write_text(f"---\nsearch:\n  exclude: true\n---\n# `{file}`\n\n{code}")


def navigation() -> str:
    """Return the table of contents as a line of the settings. Each audience gets a tab."""

    def page(title: str, file: str | Path) -> str:
        return f"{{{json.dumps(title)} = {json.dumps(str(file))}}}"

    def section(text: str, entries: list[str]) -> str:
        title = text.partition("\n")[0]
        return f"{{{json.dumps(title)} = [{', '.join(entries)}]}}"

    def pages(part: str) -> list[str]:
        entries = []
        for title, link in re.findall(r"(?m)^- \[(.+?)\]\((.+?)\)", part):
            file = resolve(CONTENTS, link)
            entries.append(page(title.replace("`", ""), file))
            if str(file) == LESSONS:
                entries.append(page("Watch the lessons", "lessons/index.html"))
        return entries

    tabs = [page("Overview", "README.md"), page("Contents", CONTENTS)]
    for audience in (ROOT / CONTENTS).read_text().split("\n## ")[1:]:
        parts = [section(part, pages(part)) for part in audience.split("\n### ")[1:]]
        tabs.append(section(audience, parts))
    return f"nav = [{', '.join(tabs)}]"


def main(generator: str, directory: Path) -> None:
    shutil.rmtree(directory, ignore_errors=True)
    pages, settings = directory / "pages", directory / "zensical.toml"
    stage(Path("README.md"), pages)
    export = [sys.executable, "-m", "eraft", "learn", "--export", str(pages / "lessons")]
    subprocess.run(export, check=True)
    text = (HERE / settings.name).read_text()
    settings.write_text(text.replace("[project]\n", f"[project]\n{navigation()}\n"))
    # With --strict, a link to a page or a heading that does not exist fails the build.
    if subprocess.run([generator, "build", "--strict", "-f", settings], check=False).returncode:
        sys.exit(1)
    print(f"to read the site: python3 -m http.server -b 127.0.0.1 -d {directory / 'html'}")


if __name__ == "__main__":
    main(sys.argv[1], Path(sys.argv[2]))
