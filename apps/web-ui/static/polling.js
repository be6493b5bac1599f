// @ts-check
// A poll can redirect or reload its page. That must not cancel a navigation that the user has started.

// A download or a cancelled navigation never ends the page, so polls take effect again after this time.
const NAVIGATION_MILLISECONDS = 10_000;

let leavingUntil = 0;

window.addEventListener("beforeunload", () => {
  leavingUntil = performance.now() + NAVIGATION_MILLISECONDS;
});

document.addEventListener("htmx:beforeOnLoad", (event) => {
  if (event instanceof CustomEvent && performance.now() < leavingUntil) {
    const { xhr } = event.detail;
    if (xhr.getResponseHeader("hx-redirect") !== null || xhr.getResponseHeader("hx-refresh") !== null) {
      event.preventDefault();
    }
  }
});
