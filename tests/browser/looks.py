"""Properties that every page has, whatever it shows."""

from __future__ import annotations

import re
from importlib.resources import files
from typing import Any

from playwright.sync_api import Page

AXE = (files("axe_playwright_python") / "axe.min.js").read_text()
# Width, colours, and whether to apply all rules or only that about contrast.
LOOKS = [(1440, "light", True), (1440, "dark", False), (1024, "light", False), (390, "dark", True)]
NARROWEST = 320
OPEN_DETAILS = "document.querySelectorAll('details').forEach(d => { d.removeAttribute('name'); d.open = true; })"
WIDER = "document.documentElement.scrollWidth - document.documentElement.clientWidth"
# Only the violations are returned, because Playwright is slow to transfer the other results.
OTHER_RULES = """async () => {
    const options = {resultTypes: ['violations'], selectors: false, rules: {'color-contrast': {enabled: false}}};
    return (await axe.run(options)).violations;
}"""

# Marks each visible text whose colours, its own and those painted behind it, have not passed before.
# Returns the number of marks.
MARK = r"""passed => {
    const known = new Set(passed);
    const painted = new Map([[null, '']]);
    const behind = element => {
        if (!painted.has(element)) {
            const { backgroundColor, backgroundImage, opacity, position } = getComputedStyle(element);
            const own = [backgroundColor, backgroundImage, opacity, position].join(' ');
            const isPlain = own === 'rgba(0, 0, 0, 0) none 1 static';
            painted.set(element, behind(element.parentElement) + (isPlain ? '' : `${own}; `));
        }
        return painted.get(element);
    };
    const hasText = element =>
        [...element.childNodes].some(node => node.nodeType === Node.TEXT_NODE && /\p{L}/u.test(node.data));
    window.unchecked = [];
    for (const element of document.querySelectorAll('body *')) {
        delete element.dataset.unchecked;
        const isField = element.matches('select, textarea, input:not([type=checkbox], [type=radio])');
        const isText = hasText(element) || (element.value && isField);
        if (!isText || !element.checkVisibility({visibilityProperty: true})) continue;
        const { color, fontSize, fontWeight, textShadow } = getComputedStyle(element);
        const colours = [color, fontSize, fontWeight, textShadow, 'on', behind(element)].join(' ');
        if (!known.has(colours)) element.dataset.unchecked = unchecked.push(colours) - 1;
    }
    return unchecked.length;
}"""
# Checks the contrast of the marked texts.
CONTRAST = """async () => {
    axe.configure({rules: [{id: 'color-contrast', selector: '[data-unchecked]'}]});
    const options = {
        runOnly: ['color-contrast'], resultTypes: ['violations', 'passes'], elementRef: true, selectors: false,
    };
    const {violations, passes} = await axe.run(options);
    return {
        violations: violations.map(({impact, help, nodes}) => ({impact, help, nodes: nodes.map(({html}) => ({html}))})),
        passed: passes.flatMap(rule => rule.nodes).map(node => unchecked[node.element.dataset.unchecked]),
    };
}"""
# To compute the contrast of every text on every page would take most of the time of all tests.
PASSED: set[str] = set()


def faults(page: Page) -> list[str]:
    """Returns the findings of axe-core, and sideways scrolling on a phone."""
    return accessibility_faults(page) + sideways_scrolling(page)


def accessibility_faults(page: Page) -> list[str]:
    """Opens all details, and returns the findings of axe-core in each look."""
    found: dict[str, None] = {}
    page.evaluate(OPEN_DETAILS)
    page.evaluate(AXE)
    for width, colours, all_rules in LOOKS:
        page.set_viewport_size({"width": width, "height": 844})
        page.emulate_media(color_scheme="dark" if colours == "dark" else "light")
        violations: list[dict[str, Any]] = page.evaluate(OTHER_RULES) if all_rules else []
        if page.evaluate(MARK, list(PASSED)):
            contrast = page.evaluate(CONTRAST)
            violations += contrast["violations"]
            PASSED.update(contrast["passed"])
        for violation in violations:
            places = "; ".join(node["html"][:160] for node in violation["nodes"][:3])
            found.setdefault(f"axe, {violation['impact']}: {violation['help']}: {places} ({width}, {colours})")
    return list(found)


def sideways_scrolling(page: Page) -> list[str]:
    """Opens all details, and returns a fault if the page is wider than the narrowest phone."""
    page.evaluate(OPEN_DETAILS)
    page.set_viewport_size({"width": NARROWEST, "height": 844})
    wider = page.evaluate(WIDER)
    return [f"scrolls sideways by {wider} pixels at {NARROWEST}"] if wider > 0 else []


def internal_names(page: Page) -> list[str]:
    """Returns the visible lines that name a budget's unit or a language version, or start with a Markdown mark."""
    return re.findall(r"^(?:#+ .*|.*\b(?:rho|people_\d)\b.*)$", page.inner_text("body"), re.MULTILINE)


def kind(path: str) -> str:
    """Returns the address of a page without the ids and values in it."""
    path, _, query = path.partition("?")
    area, rest = path.split("/")[:3], path.split("/")[3:]
    segments = area + ["*" if re.search(r"[-%.\d]", segment) else segment for segment in rest]
    names = sorted(pair.split("=")[0] for pair in query.split("&") if pair)
    return "/".join(segments) + "".join(f"?{name}" for name in names)
