// Tracks unsaved changes, so that the user is asked before they are lost.

let unsaved = false;
let keepsDialogs = false;

export function isUnsaved() {
  return unsaved;
}

/** @param {boolean} now */
export function setUnsaved(now) {
  unsaved = now;
}

/** Makes open dialogs outlast their caller, who is expected back. @param {boolean} now */
export function keepDialogs(now) {
  keepsDialogs = now;
}

export function hasKeptDialog() {
  return keepsDialogs && document.querySelector("dialog[open]") !== null;
}

/** Returns true if the page must stay as it is while its caller changes. */
export function mustStay() {
  return unsaved || hasKeptDialog();
}

/** Returns true if nothing is unsaved, or if the user agrees to lose it. */
export function mayLeave() {
  if (unsaved && !confirm("Your changes are not saved. Discard them?"))
    return false;
  unsaved = false;
  return true;
}
