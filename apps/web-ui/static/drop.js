// @ts-check
// Files in forms: where they can be dropped, and how far they are.

// A file can be dropped anywhere on a page with one field for it. Elsewhere, browsers open the file and leave the page.

/** @returns {HTMLInputElement | null} The field that takes the file. */
const field = () => document.querySelector("form.drop input[type=file]");

/**
 * @param {DragEvent} event
 * @returns {boolean} Whether files are dragged. Dragged words are left to the browser.
 */
const hasFiles = (event) => event.dataTransfer?.types.includes("Files") === true;

document.addEventListener("dragover", (event) => {
  if (hasFiles(event)) {
    event.preventDefault();
  }
});

document.addEventListener("drop", (event) => {
  const input = field();
  const files = event.dataTransfer?.files;
  // A file that is dropped on a field goes there by itself.
  if (!hasFiles(event) || (event.target instanceof HTMLInputElement && event.target.type === "file")) {
    return;
  }
  event.preventDefault();
  if (input === null || files === undefined || files.length === 0) {
    return;
  }
  const isFolder = event.dataTransfer?.items[0]?.webkitGetAsEntry()?.isDirectory === true;
  const parts = input.form?.querySelector("[webkitdirectory]");
  if (isFolder && parts && input.form) {
    input.closest("details")?.setAttribute("open", "");
    parts.closest("details")?.setAttribute("open", "");
    say(input.form, "To upload a folder, choose it in the field for parts.", true);
    return;
  }
  input.files = files;
  input.closest("details")?.setAttribute("open", "");
  input.scrollIntoView({ block: "center" });
  input.dispatchEvent(new Event("change", { bubbles: true }));
});

// A table comes from a file or from a folder, so choosing one clears the other.
document.addEventListener("change", ({ target: input }) => {
  if (input instanceof HTMLInputElement && input.type === "file" && input.form?.querySelector("[webkitdirectory]")) {
    const other = input.form.elements.namedItem(input.name === "part" ? "file" : "part");
    if (other instanceof HTMLInputElement) {
      other.value = "";
    }
  }
});

// A large file takes minutes over a network, and then its rows are read. The form says so: `data-arrived` has the words for that time.

/**
 * @param {Event} event
 * @returns {HTMLFormElement | null} The form that sends a file, and shows how far it is.
 */
const sender = (event) =>
  event.target instanceof HTMLFormElement && event.target.dataset.arrived !== undefined ? event.target : null;

/**
 * @param {HTMLFormElement} form
 * @param {string} words What screen readers say, once.
 * @param {boolean} isWrong Whether the file was not taken, so that the form can be sent again.
 */
const say = (form, words, isWrong = false) => {
  const line = form.querySelector("[role=status]");
  if (line !== null && line.textContent !== words) {
    line.textContent = words;
    line.classList.toggle("no", isWrong);
    line.scrollIntoView({ block: "nearest" });
  }
  const bar = form.querySelector("progress");
  if (bar !== null && isWrong) {
    bar.hidden = true;
    delete form.dataset.state;
  }
};

document.addEventListener("htmx:xhr:progress", (event) => {
  const form = sender(event);
  const bar = form?.querySelector("progress");
  if (form === null || !bar || !(event instanceof CustomEvent)) {
    return;
  }
  const { loaded, total } = event.detail;
  bar.hidden = false;
  if (loaded < total && form.dataset.state !== "arrived") {
    bar.value = loaded / total;
    say(form, "Uploading the file…");
  } else {
    form.dataset.state = "arrived";
    bar.removeAttribute("value");
    say(form, form.dataset.arrived ?? "");
  }
});

// The next page is opened as after every form, and a refusal stands where the file was chosen.
document.addEventListener("htmx:beforeOnLoad", (event) => {
  const form = sender(event);
  if (form === null || !(event instanceof CustomEvent)) {
    return;
  }
  const { xhr } = event.detail;
  if (xhr.status >= 400) {
    event.preventDefault();
    const page = new DOMParser().parseFromString(xhr.responseText, "text/html");
    const why = page.querySelector("[role=alert]") ?? page.body;
    say(form, (why.textContent ?? "").replace(/\s+/g, " ").trim(), true);
  } else if (xhr.responseURL !== form.action) {
    event.preventDefault();
    location.assign(xhr.responseURL);
  }
});

document.addEventListener("htmx:sendError", (event) => {
  const form = sender(event);
  if (form !== null) {
    const why = "The upload failed, because the connection was lost or the web UI has stopped.";
    say(form, `${why} Restart the web UI if necessary, then try again.`, true);
  }
});

// Signing for a large file takes a while, too. `data-meanwhile` of the button has the words.
document.addEventListener("submit", (event) => {
  const { target: form, submitter } = event;
  const words = submitter?.dataset.meanwhile;
  if (!(form instanceof HTMLFormElement) || words === undefined) {
    return;
  }
  if (form.dataset.state === "sent") {
    event.preventDefault();
    return;
  }
  form.dataset.state = "sent";
  say(form, words);
  // Browsers keep the page as it is when they leave it.
  window.addEventListener("pagehide", () => {
    delete form.dataset.state;
    say(form, "");
  });
});

// Leaving a field with `data-previews-while-typing` must not refresh the preview again. The refresh would replace the
// Sign button while the user is pressing it.
document.addEventListener(
  "change",
  (event) => {
    if (event.target instanceof HTMLInputElement && event.target.dataset.previewsWhileTyping !== undefined) {
      event.stopPropagation();
    }
  },
  true,
);

// A code list is read in the browser, into the text area whose ID is in `data-fills`.
document.addEventListener("change", async ({ target: input }) => {
  if (!(input instanceof HTMLInputElement) || input.dataset.fills === undefined) {
    return;
  }
  const list = document.getElementById(input.dataset.fills);
  const file = input.files?.[0];
  if (file === undefined || !(list instanceof HTMLTextAreaElement)) {
    return;
  }
  const codes = (await file.text()).trim();
  list.value = /^other$/im.test(codes) ? codes : `${codes}\nother`;
  list.dispatchEvent(new Event("change", { bubbles: true }));
});
