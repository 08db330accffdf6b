// Tracks unsaved changes, so that the user is asked before they are lost.

let unsaved = false;

export function isUnsaved() {
  return unsaved;
}

/** @param {boolean} now */
export function setUnsaved(now) {
  unsaved = now;
}

/** Returns true if nothing is unsaved, or if the user agrees to lose it. */
export function mayLeave() {
  if (unsaved && !confirm("Your changes are not saved. Discard them?"))
    return false;
  unsaved = false;
  return true;
}
