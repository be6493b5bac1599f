"""Navigation between a contract's tabs, and on pages that reload themselves when their state changes."""

from playwright.sync_api import Error, Page


def reload(page: Page) -> None:
    """Reloads a page, and does so again if the page's own navigation has aborted that."""
    try:
        page.reload()
    except Error:
        page.wait_for_timeout(1000)
        page.reload()


def open_tab(page: Page, name: str) -> None:
    """Opens a tab of the contract that the page shows."""
    page.get_by_role("navigation", name="Contract", exact=True).get_by_role("link", name=name).click()
    page.wait_for_load_state()


def give_consent(page: Page) -> None:
    """Gives consent again from a contract's overview, by way of the agreement that it covers."""
    page.get_by_role("link", name="Review and give consent").click()
    page.get_by_role("switch", name="Your consent").click()
