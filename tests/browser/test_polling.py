"""A page that follows the service does not interrupt its user."""

from __future__ import annotations

from pathlib import Path

import pytest
from playwright.sync_api import Browser, Route

STATIC = Path(__file__).parents[2] / "apps/web-ui/static"
PAGE = """<script src="/htmx.min.js"></script><script src="/polling.js"></script>
<a href="/inbox">Inbox</a><div hx-get="/live" hx-trigger="every 50ms"></div>"""


@pytest.mark.parametrize("headers", [{"hx-redirect": "/answer"}, {"hx-refresh": "true"}])
def test_poll_does_not_cancel_a_click(browser: Browser, headers: dict[str, str]) -> None:
    page = browser.new_page(base_url="http://ui.example")
    clicked: list[Route] = []
    polls: list[Route] = []

    def poll(route: Route) -> None:
        route.fulfill(headers=headers if clicked else {})
        if clicked:
            polls.append(route)
        # The inbox is slow, and arrives only after three polls have asked for another page.
        if len(polls) == 3:
            clicked[0].fulfill(content_type="text/html", body="Inbox")

    page.route("**/*", lambda route: route.fulfill(content_type="text/html", body=PAGE))
    page.route("**/*.js", lambda route: route.fulfill(path=STATIC / route.request.url.rpartition("/")[2]))
    page.route("**/inbox", lambda route: clicked.extend([route]))
    page.route("**/live", poll)
    page.goto("/question")
    page.get_by_role("link").click()
    page.wait_for_url("/inbox")
    assert page.inner_text("body") == "Inbox"
