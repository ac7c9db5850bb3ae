"""Finds commands that fetch one of the project's names from a registry.

Other people own some of these names, so such a command runs their code.
See "Names" in docs/internals/releasing.md.
"""

import re
import subprocess

from ..support.process import ROOT

# A command that fetches packages, and its arguments up to the end of the command or of the code span.
FETCH = re.compile(
    r"""\b(?: npx | pnpx | bunx | uvx
        | (?:npm|pnpm|yarn|bun|deno) \ +(?:-\S+\ +|global\ +)* (?:i|install|add|exec|x|dlx|update)
        | (?:pip3?|pipx|uv|poetry|pdm|pipenv) \ +(?:-\S+\ +|tool\ +)* (?:install|add|download)
        | (?:pipx|uv\ +tool) \ +run | uv\ +run\ +--with
        | go \ +(?:get|install|run|mod\ +download)
        | cargo \ +(?:add|install|binstall)
        | (?:apt|apt-get|dnf|yum|brew) \ +install
        | (?:docker|podman) \ +pull | helm \ +(?:pull|repo\ +add)
    ) \ ((?:(?!\ \#)[^`|;&])*)""",
    re.VERBOSE,
)
# A package with or without a version or extras. A path, such as `./evermind` or `evermind-1.tgz`, is none.
NAME = re.compile(r"(@evermind-sh/[\w-]+|evermind\.sh/[\w./-]+|evermind(?:[-_][a-z]+)*)([@=<>~:\[].*)?")
LOCAL_FLAGS = {"--git", "--no-index", "--path"}
# Deno's specifiers, registries' pages, CDNs, and images or charts in public registries.
ADDRESS = re.compile(
    r"(?:\b(?:npm|jsr):|(?:esm\.sh|unpkg\.com|jsdelivr\.net/npm|npmjs\.com/package|pypi\.org/project)/)@?evermind"
    r"|(?:ghcr\.io|docker\.io|quay\.io)/[\w/-]*evermind"
)
MAVEN_COORDINATES = re.compile(r"<groupId>sh\.evermind<|\bsh\.evermind:")
# Maven asks Central for an artifact that no other repository has. The installation page adds one.
MAVEN_INSTALL = re.compile(r"<url>.*third_party/maven<|install\.md#java")


def fetched(line):
    """Returns the names that a line fetches from a registry."""
    names = ADDRESS.findall(line)
    for command in FETCH.finditer(line):
        words = [word.strip("'\"").removeprefix("--package=") for word in command[1].split()]
        if LOCAL_FLAGS.isdisjoint(words):
            names += filter(NAME.fullmatch, words)
    return names


def problems(text):
    """Yields the line number and the message of each violation in a page."""
    has_maven_install = MAVEN_INSTALL.search(text)
    continued = ""
    for number, line in enumerate(text.splitlines(), 1):
        line = continued + line
        continued = line[:-1] if line.endswith("\\") else ""
        if continued:
            continue
        for name in fetched(line):
            yield number, f"this fetches `{name}` from a registry; hint: link to docs/start/install.md"
        if MAVEN_COORDINATES.search(line) and not has_maven_install:
            yield number, "Maven would fetch `sh.evermind` from a registry; hint: link to docs/start/install.md#java"


def check():
    """Returns the violations in all tracked Markdown files."""
    listing = subprocess.check_output(["git", "ls-files", "-z", "*.md"], cwd=ROOT, text=True)
    return [
        f"{name}:{number}: {problem}"
        for name in listing.split("\0")
        if (ROOT / name).is_file()
        for number, problem in problems((ROOT / name).read_text(encoding="utf-8"))
    ]
