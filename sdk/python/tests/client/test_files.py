"""Files and URLs as people and Windows write them."""

import textwrap
from collections.abc import Callable
from pathlib import Path

import pytest

import evermind
from evermind.testing import DevCluster

from .support import TEST_TIMEOUT, issue

OPTIONS = ("api_key_file", "ca_file", "cert_file", "key_file")
SECRET = "chosen-by-an-operator"


@pytest.fixture
def files(secure: DevCluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> dict[str, Path]:
    """Valid files for each option, which the variables name."""
    assert secure.ca_file
    (tmp_path / "key").write_text(secure.api_key + "\n")
    (tmp_path / "ca").write_text(Path(secure.ca_file).read_text())
    paths = (tmp_path / "key", tmp_path / "ca", *issue(tmp_path, "client"))
    files = dict(zip(OPTIONS, paths, strict=True))
    for option, path in files.items():
        monkeypatch.setenv(f"EVERMIND_{option.upper()}", str(path))
    monkeypatch.setenv("EVERMIND_API_KEY", "")
    url = secure.endpoints[0]
    monkeypatch.setenv("EVERMIND_BASE_URL", f"{url.replace('https', 'HTTPS')}, {url},")
    return files


def take_a_lock() -> None:
    with evermind.Client(timeout=TEST_TIMEOUT) as client, client.lock("files") as held:
        assert held.fencing_token


def refusal(option: str) -> str:
    with pytest.raises(ValueError, match=f"{option} or EVERMIND_{option.upper()}") as caught:
        evermind.Client()
    return f"{caught.value} {caught.value.__context__}"


def test_a_byte_order_mark_and_crlf_are_ignored(files: dict[str, Path]) -> None:
    for path in files.values():
        path.write_text(path.read_text(), encoding="utf-8-sig", newline="\r\n")
    take_a_lock()


@pytest.mark.parametrize("save", ["\ufeff{}".format, lambda text: textwrap.indent(text, "  ")])
def test_each_certificate_of_a_bundle_counts(
    files: dict[str, Path], save: Callable[[str], str]
) -> None:
    other, ca = files["cert_file"].read_text(), files["ca_file"].read_text()
    files["ca_file"].write_text(f"# Főtanúsítvány\n{other}{save(ca)}")
    take_a_lock()


@pytest.mark.parametrize("option", OPTIONS)
def test_a_wrong_file_is_explained_without_its_path(
    option: str, files: dict[str, Path], monkeypatch: pytest.MonkeyPatch
) -> None:
    path = files[option]
    text = path.read_text()
    for content, cause in (
        (text.encode("utf-16"), "UTF-16"),
        (text.encode() + b"\xff", "not UTF-8"),
        (b"", "empty"),
    ):
        path.write_bytes(content)
        assert cause in refusal(option)
    for value, cause in ((SECRET, "No such file"), ("/dev/zero", "larger than 4 MiB")):
        monkeypatch.setenv(f"EVERMIND_{option.upper()}", value)
        assert cause in refusal(option)
        assert value not in refusal(option)


def test_an_indented_key_is_explained(files: dict[str, Path]) -> None:
    files["key_file"].write_text(textwrap.indent(files["key_file"].read_text(), "  "))
    assert "indentation" in refusal("key_file")
