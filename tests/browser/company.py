"""The desk of a member for its company, with an OpenID Connect provider at which colleagues sign in."""

from __future__ import annotations

import json
import subprocess
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from playwright.sync_api import Browser, Page

from harness import Consortium, running
from ports import free_port
from servers import Server
from watchdog import watched

PROVIDER = "CGS_OIDC_PROVIDER"
"""Names the folder with the package oidc-provider; `cargo xtask test` sets it."""


@dataclass
class Company:
    """The addresses of a desk and of its provider."""

    desk: str
    provider: str

    def order(self, **what: object) -> None:
        """Changes what the provider does."""
        request = urllib.request.Request(f"{self.provider}/order", json.dumps(what).encode())
        urllib.request.urlopen(request, timeout=5).close()

    def arrive(self, browser: Browser, name: str, width: int, scripts: bool = True) -> Page:
        """Signs a colleague in, in a browser of its own."""
        context = browser.new_context(
            base_url=self.desk,
            viewport={"width": width, "height": 844},
            java_script_enabled=scripts,
            # The certificate is that of nobody.
            ignore_https_errors=True,
        )
        context.set_default_timeout(10_000)
        page = context.new_page()
        page.goto("/ui")
        self.sign_in(page, name)
        return page

    def sign_in(self, page: Page, name: str) -> None:
        """Fills in the page of the provider."""
        page.get_by_label("Name").fill(name)
        page.get_by_role("button", name="Sign in").click()


@contextmanager
def company(
    consortium: Consortium, profile: str, name: str = "desk", two_people: str = "votes", engineers: str = "draft"
) -> Iterator[Company]:
    """Starts the desk of a member of the demonstration, and the provider."""
    directory = consortium.directory.parent / name
    directory.mkdir()
    port, provider = free_port(), free_port()
    company = Company(f"https://localhost:{port}", f"http://127.0.0.1:{provider}")
    certificate, key = directory / "desk_cert.pem", directory / "desk_privk.pem"
    make = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2 -subj /CN=localhost"
    names = ["-addext", "subjectAltName=DNS:localhost", "-out", str(certificate), "-keyout", str(key)]
    subprocess.run([*make.split(), *names], check=True, capture_output=True)
    (directory / "client_secret").write_text("of the desk\n")
    settings = {
        "profile": profile,
        "public_url": company.desk,
        "listen": {
            "address": f"127.0.0.1:{port}",
            "certificate_file": certificate.name,
            "key_file": key.name,
        },
        "provider": {"issuer": company.provider, "client_id": "cgs-desk", "client_secret_file": "client_secret"},
        "roles": {engineers: ["engineering"], "sign": ["legal"]},
        "two_people": [two_people],
        "sessions": {"check_seconds": 1, "sign_minutes": 10},
    }
    (directory / "desk.json").write_text(json.dumps(settings))
    log = directory / "provider.log"
    script = Path(__file__).with_name("provider.mjs")
    with Server(["node", script, str(provider), company.desk], log) as process:
        process.wait_for_url(f"{company.provider}/.well-known/openid-configuration")
        desk_log = directory / "desk.log"
        words: list[str | Path] = ["--profile-dir", consortium.profiles, "agent", "serve"]
        words += ["--config", directory / "desk.json"]
        with watched(process, log), running(desk_log, *words) as serving:
            serving.wait_for_url(f"{company.desk}/ready")
            yield company
