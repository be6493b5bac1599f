"""Navigation on the pages of runs and results, which also reload themselves when their state changes."""

from playwright.sync_api import Error, Page


def reload(page: Page) -> None:
    """Reloads a page, and does so again if the page's own navigation has aborted that."""
    try:
        page.reload()
    except Error:
        page.wait_for_timeout(1000)
        page.reload()
