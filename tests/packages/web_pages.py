"""Reads a member's web UI without a browser."""

from __future__ import annotations

import html
import re
from http.cookiejar import CookieJar
from typing import TYPE_CHECKING
from urllib.parse import urlencode
from urllib.request import HTTPCookieProcessor, ProxyHandler, Request, build_opener

if TYPE_CHECKING:
    from organisations import Organisation


def text_of(source: str) -> str:
    """Returns the text of some HTML."""
    return html.unescape(re.sub(r"<[^>]*>", "", source))


class Browser:
    """Reads the pages of a member's `cgs ui`."""

    def __init__(self, member: Organisation) -> None:
        """Starts the web UI, and signs in."""
        _, log = member.start("cgs ui --no-browser", "/ui/open?key=")
        [link] = re.findall(r"http://\S+/ui/open\S+", log.read_text())
        self.origin = link.partition("/ui/")[0]
        self.opener = build_opener(ProxyHandler({}), HTTPCookieProcessor(CookieJar()))
        self.opener.open(link)

    def read(self, path: str) -> str:
        """Returns a page's text."""
        return text_of(self.source(path))

    def source(self, path: str) -> str:
        """Returns a page's HTML."""
        return str(self.opener.open(self.origin + path).read(), "utf-8")

    def form(self, path: str, step: str) -> tuple[str, dict[str, str]]:
        """Returns the address and the hidden fields of the page's last form whose address ends in `step`."""
        *_, (address, form) = re.findall(rf'action="([^"]*/{step})"[^>]*>(.*?)</form>', self.source(path), re.DOTALL)
        hidden = re.findall(r'type="hidden" name="(\w+)" value="([^"]*)"', form)
        return self.origin + address, {name: html.unescape(value) for name, value in hidden}

    def submit(self, path: str, step: str, **fields: str) -> None:
        """Submits that form with further fields."""
        address, hidden = self.form(path, step)
        self.opener.open(Request(address, urlencode(hidden | fields).encode(), {"Origin": self.origin}))

    def upload(self, path: str, step: str, content: str) -> None:
        """Submits that form with a file."""
        address, hidden = self.form(path, step)
        parts = [(f'name="{name}"', value) for name, value in hidden.items()] + [('name="file"; filename="a"', content)]
        body = "".join(f"--part\r\nContent-Disposition: form-data; {name}\r\n\r\n{value}\r\n" for name, value in parts)
        headers = {"Origin": self.origin, "Content-Type": "multipart/form-data; boundary=part"}
        self.opener.open(Request(address, f"{body}--part--\r\n".encode(), headers))
