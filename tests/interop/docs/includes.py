"""Compares the included blocks of a page with their files."""

import re
import textwrap
from pathlib import Path

from ..support.process import ROOT

# The programs that pages run, for each language.
EXAMPLES = {
    "typescript": "sdk/typescript/examples/guides",
    "python": "sdk/python/examples/guides",
    "go": "sdk/go/examples/guides",
    "java": "sdk/java/examples/src/main/java",
}
REGION_MARK = re.compile(r"\W*\[(start|end) ([\w-]+)\]\W*")


def language_of(source):
    """Returns the language whose example programs contain the file `source`, if any."""
    return next((language for language, folder in EXAMPLES.items() if source.startswith(f"{folder}/")), None)


def is_run(source, blocks):
    """Returns whether a command in `blocks` names the program `source`."""
    path = Path(source)
    name = path.parent.name if path.suffix == ".go" else path.stem
    pattern = re.compile(rf"(?<![\w-]){re.escape(name)}(?![\w-])")
    return any(block.is_command and pattern.search(block.text) for block in blocks)


def check(page, all_blocks, update):
    """Adds the problems of the page's included blocks to the page. `update` rewrites outdated blocks."""
    outdated = []
    for block in page.blocks:
        if not block.source:
            continue
        is_tested_by_sdk = block.source.startswith("sdk/") and not language_of(block.source)
        if not is_tested_by_sdk and not is_run(block.source, all_blocks):
            page.problems.append((block.line, f"no command of a page runs {block.source}"))
        try:
            lines = _extract(block.markers["include"])
        except (OSError, ValueError) as error:
            page.problems.append((block.line, f"cannot include {block.markers['include']}: {error}"))
            continue
        if lines != block.lines:
            outdated.append((block, lines))
    if not update:
        hint = "hint: UPDATE_GOLDEN=1 python3 -m tests.interop.docs --static"
        page.problems += [(block.line, f"the block differs from {block.source}; {hint}") for block, _ in outdated]
    elif outdated:
        text = (ROOT / page.name).read_text().splitlines()
        # From the end, so that the line numbers of the other blocks stay valid.
        for block, lines in reversed(outdated):
            text[block.line : block.line + len(block.lines)] = [line and block.indent + line for line in lines]
        (ROOT / page.name).write_text("\n".join(text) + "\n")


def _extract(reference):
    """Returns the lines of `PATH` or `PATH#REGION`, without the marks of regions."""
    path, _, region = reference.partition("#")
    lines = (ROOT / path).read_text().splitlines()
    if region:
        marks = [(mark := REGION_MARK.fullmatch(line)) and mark.groups() for line in lines]
        if ("start", region) not in marks or ("end", region) not in marks:
            raise ValueError("the file has no such region")
        lines = lines[marks.index(("start", region)) : marks.index(("end", region))]
    text = "\n".join(line for line in lines if not REGION_MARK.fullmatch(line))
    return textwrap.dedent(text).strip("\n").splitlines()
