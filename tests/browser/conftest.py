"""The browser that all tests of a run share, and the time limit of each test."""

from __future__ import annotations

from collections.abc import Generator, Iterator

import pytest
from playwright.sync_api import Browser

from harness import WITHOUT_GRAPHICS, chromium
from watchdog import supervised

pytest.register_assert_rewrite("collaboration")

# Applies separately to a test's setup, body and teardown, because the first test of a file also sets up for the others.
LIMIT_SECONDS = 300.0


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "accessibility: checks every linked page with axe-core")
    config.addinivalue_line("markers", "time_limit(seconds): replaces the time limit of the test's body")


@pytest.hookimpl(wrapper=True)
def pytest_runtest_setup() -> Generator[None, None, None]:
    with supervised(LIMIT_SECONDS):
        return (yield)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item: pytest.Item) -> Generator[None, None, None]:
    marker = item.get_closest_marker("time_limit")
    with supervised(marker.args[0] if marker else LIMIT_SECONDS):
        return (yield)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_teardown() -> Generator[None, None, None]:
    # The remaining servers must be stopped even if one has exited.
    with supervised(LIMIT_SECONDS, needs_servers=False):
        return (yield)


@pytest.fixture(scope="session")
def browser() -> Iterator[Browser]:
    with chromium(*WITHOUT_GRAPHICS) as browser:
        yield browser


def close_later(browser: Browser) -> Iterator[None]:
    """Closes the pages that were opened in the meantime. Open ones ask for changes every three seconds."""
    before = browser.contexts
    yield
    for context in browser.contexts:
        if context not in before:
            context.close()


@pytest.fixture(scope="module", autouse=True)
def pages_of_a_file(browser: Browser) -> Iterator[None]:
    yield from close_later(browser)


@pytest.fixture(autouse=True)
def pages_of_a_test(browser: Browser) -> Iterator[None]:
    yield from close_later(browser)
