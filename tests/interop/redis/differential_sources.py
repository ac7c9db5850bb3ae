"""Downloads lock libraries from their registries, and extracts their Lua scripts."""

import ast
import hashlib
import json
import os
import re
import shutil
import sys
import tarfile
import tempfile
import zipfile
from pathlib import Path

from ..support.process import output
from .servers import TARGET

# The fewest releases that have the sources in api/redis/src/scripts/libraries.rs, as far as these registries do.
PYPI = ["redis==3.3.11", "redis==6.4.0", "redis==8.2.1", "pottery==3.0.1"]
NPM = [
    *(f"redlock@{version}" for version in ["3.1.2", "4.0.0", "4.1.0", "4.2.0", "5.0.0-beta.2"]),
    *(f"redis-semaphore@{version}" for version in ["3.2.1", "5.0.0", "5.8.0"]),
    "@sesamecare-oss/redlock@1.4.0",
]
GO = [
    *(f"github.com/go-redsync/redsync/v4@v{version}" for version in ["4.11.0", "4.18.1"]),
    *(f"github.com/bsm/redislock@v{version}" for version in ["0.9.4", "0.10.0"]),
]
MAVEN = [
    "net.javacrumbs.shedlock:shedlock-support-redis:7.10.1",
    *(f"org.springframework.integration:spring-integration-redis:{version}" for version in ["5.5.20", "6.5.10"]),
]
CRATES = ["rslock@0.10.0"]


def sha1(source):
    return hashlib.sha1(source).hexdigest()


def library_sources():
    """Returns the scripts by their SHA-1. They are kept as `.lua` files, so only the first run downloads."""
    directory = TARGET / "scripts"
    releases = json.dumps([PYPI, NPM, GO, MAVEN, CRATES])
    stamp = directory / "releases.json"
    if not stamp.exists() or stamp.read_text() != releases:
        directory.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory() as downloads:
            download(Path(downloads))
            for archive in Path(downloads).iterdir():
                for source in scripts_in(archive):
                    (directory / f"{sha1(source)}.lua").write_bytes(source)
        stamp.write_text(releases)
    return {sha1(source): source for source in (file.read_bytes() for file in directory.glob("*.lua"))}


def download(directory):
    """Puts the archive of each release into `directory`. No code of a library is run."""
    for release in PYPI:
        options = ["-q", "--disable-pip-version-check", "--no-deps", "--only-binary", ":all:"]
        output(sys.executable, "-m", "pip", "download", *options, release, cwd=directory)
    output("npm", "pack", "--silent", "--ignore-scripts", *NPM, cwd=directory)
    for nth, release in enumerate(GO):
        cache = output("go", "env", "GOMODCACHE").strip()
        output("go", "mod", "download", release, cwd=directory)
        module, version = release.split("@")
        shutil.copyfile(f"{cache}/cache/download/{module}/@v/{version}.zip", directory / f"go-{nth}.zip")
    for release in MAVEN:
        goal = "org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy"
        output("mvn", "-B", "-q", goal, f"-Dartifact={release}", f"-DoutputDirectory={directory}", cwd=directory)
    for release in CRATES:
        output("cargo", "info", "--quiet", release, cwd=directory)
        home = Path(os.environ.get("CARGO_HOME", Path.home() / ".cargo"))
        shutil.copy(next(home.glob(f"registry/cache/*/{release.replace('@', '-')}.crate")), directory)


def scripts_in(archive):
    for name, data in members(archive):
        if b"redis.call" in data:
            yield from (text for text in strings(Path(name).suffix, data) if b"redis.call" in text)


def members(archive):
    if zipfile.is_zipfile(archive):
        with zipfile.ZipFile(archive) as files:
            yield from ((name, files.read(name)) for name in files.namelist())
    else:
        with tarfile.open(archive) as files:
            yield from ((file.name, files.extractfile(file).read()) for file in files if file.isfile())


def strings(suffix, data):
    """Returns the string literals of a file. A wrong one does no harm: scripts are selected by their SHA-1."""
    match suffix:
        case ".lua":
            return [data]
        case ".py":
            values = [node.value for node in ast.walk(ast.parse(data)) if isinstance(node, ast.Constant)]
            return [value.encode() for value in values if isinstance(value, str)]
        case ".js":
            templates = re.findall(rb"(?:= |\()`(.*?)`", data, re.DOTALL)
            # @sesamecare-oss/redlock begins each script with another template.
            start = next((text for text in templates if b'"SELECT"' in text), b"")
            return [text.replace(b"${DB_SELECT_SCRIPT}", start) for text in templates] + re.findall(rb"'(.*)';", data)
        case ".go":
            return re.findall(rb"`(.*?)`", data, re.DOTALL)
        case ".rs":
            return re.findall(rb'r#"(.*?)"#', data, re.DOTALL)
        case ".class":
            # A string in the constant pool is the tag 1, a length of two bytes, and the text.
            heads = re.finditer(rb"\x01(?=([\x00-\x03].)[\t-~]{20})", data, re.DOTALL)
            return [data[head.end() + 2 :][: int.from_bytes(head[1], "big")] for head in heads]
    return []
