// @ts-check
// A link to a section of a contract continues to the tab that shows the section. A server never sees the fragment.

const followSection = () => {
  const section = document.querySelector(location.hash.startsWith("#clause-") ? ".moved#text a" : ".moved:target a");
  if (section instanceof HTMLAnchorElement) {
    location.replace(section.pathname + location.search + location.hash);
  }
};

window.addEventListener("load", followSection);
window.addEventListener("hashchange", followSection);
