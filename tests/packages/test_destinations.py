"""Requests go to the sidecar or agent that a program names, and to nobody else. They carry secrets and tokens."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

import tools
from scripted import CALL, Programs, refusal, sidecar

PROXIES = ("http_proxy", "HTTP_PROXY", "https_proxy", "HTTPS_PROXY", "all_proxy", "ALL_PROXY")
SECRET = "hunter2"
ANSWER = (200, b'{"secretId": "t", "identifier": "ada"}')
PATHS = ["/secrets/t", "/data/ada/table", "/show"]

# The member's name, with the token of its agent.
NAME = {
    "python": f'Member(token="{SECRET}", wait=0).name',
    "node": f'await new Member(undefined, {{ token: "{SECRET}", wait: 0 }}).name()',
}
# A secret, data that are streamed, and that name.
REQUESTS = {
    "python": f'[room.store_secret("t", "{SECRET}"), len(room.read("ada/table")), {NAME["python"]}]',
    "node": f'[await room.storeSecret("t", "{SECRET}"), (await room.read("ada/table")).length, {NAME["node"]}]',
}
ANSWERED = ["t", len(ANSWER[1]), "ada"]

# Shows that the runtime would use the proxy.
CONTROL = "await fetch(process.env.CGS_AGENT_URL, { signal: AbortSignal.timeout(2000) }).catch(() => undefined);"

NO_CLIENTS = """
import http from "node:http";
import https from "node:https";
import { syncBuiltinESMExports } from "node:module";
const refuse = () => { throw new Error("a client that can have a proxy"); };
globalThis.fetch = http.request = http.get = https.request = https.get = refuse;
syncBuiltinESMExports();
"""

RUNTIMES = [
    pytest.param(name, marks=() if name == "node" else pytest.mark.javascript_runtimes) for name in tools.JAVASCRIPT
]


@pytest.fixture(params=["python", *RUNTIMES])
def language(request: pytest.FixtureRequest) -> str:
    """Runs a test in Python, and in each runtime for JavaScript."""
    return str(request.param)


def test_a_proxy_in_the_environment_gets_nothing(installed: tools.Installed, language: str, tmp_path: Path) -> None:
    program = CALL.get(language, CALL["node"]).replace("CALL", REQUESTS.get(language, REQUESTS["node"]))
    with sidecar(ANSWER) as played, sidecar((403, refusal("Proxy"))) as proxy:
        url = proxy.settings["CGS_AGENT_URL"]
        settings = played.settings | dict.fromkeys(PROXIES, url) | {"no_proxy": "", "NO_PROXY": ""}
        settings["NODE_USE_ENV_PROXY"] = "1"
        said = installed.run(program, language, tmp_path, settings)
        assert json.loads(said) == ANSWERED
        assert played.paths() == PATHS
        assert not proxy.seen
        if language not in REQUESTS:
            installed.run(CONTROL, language, tmp_path, settings)
            assert proxy.seen, f"{language} uses no proxy, so this test shows nothing"


def test_the_typescript_package_uses_no_client_that_can_have_a_proxy(
    installed: tools.Installed, tmp_path: Path
) -> None:
    program = NO_CLIENTS + CALL["node"].replace("CALL", REQUESTS["node"])
    with sidecar(ANSWER) as played:
        assert json.loads(installed.run(program, "node", tmp_path, played.settings)) == ANSWERED


def test_a_redirect_leads_nowhere(programs: Programs) -> None:
    calls = {"python": f'room.store_secret("t", "{SECRET}")', "node": f'await room.storeSecret("t", "{SECRET}")'}
    for status in (302, 307):
        with sidecar((status, b"")) as played, sidecar(ANSWER) as other:
            played.elsewhere = other.settings["CGS_AGENT_URL"]
            said = programs.call(played, calls["python"], calls["node"])
        assert said.startswith("AnswerInvalid: ")
        assert str(status) in said
        assert not other.seen


def certificate(to: Path, name: str) -> Path:
    """Writes a certificate for this name, with its key."""
    form = f"[req]\ndistinguished_name=n\nx509_extensions=e\nprompt=no\n[n]\nCN=agent\n[e]\nsubjectAltName={name}\n"
    (to / "form").write_text(form)
    new = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"]
    file = to / f"{name.partition(':')[2]}.pem"
    tools.run([*new, "-config", "form", "-keyout", "key", "-out", "certificate"], to)
    file.write_text((to / "key").read_text() + (to / "certificate").read_text())
    return file


def test_only_the_agent_with_the_right_certificate_gets_the_token(
    installed: tools.Installed, language: str, tmp_path: Path
) -> None:
    program = CALL.get(language, CALL["node"]).replace("CALL", NAME.get(language, NAME["node"]))
    said = {}
    for name in ("IP:127.0.0.1", "DNS:other.example"):
        own = certificate(tmp_path, name)
        with sidecar(ANSWER, certificate=own) as played:
            trust = dict.fromkeys(("SSL_CERT_FILE", "NODE_EXTRA_CA_CERTS", "DENO_CERT"), str(own))
            said[name] = installed.run(program, language, tmp_path, played.settings | trust).strip()
        assert len(played.seen) == (name == "IP:127.0.0.1")
    assert said["IP:127.0.0.1"] == '"ada"'
    assert said["DNS:other.example"].startswith("AgentUnreachable: ")


def test_an_impossible_token_is_refused_and_not_quoted(programs: Programs) -> None:
    with sidecar(ANSWER) as played:
        said = programs.call(
            played,
            f'Member("http://127.0.0.1:1", token="{SECRET}\\nx")',
            f'new Member("http://127.0.0.1:1", {{ token: "{SECRET}\\nx" }})',
        )
    assert said == "x-cgs-agent-token: the value contains characters that are not allowed in an HTTP header"
