// Session storage. It keeps a value across reloads, and apart from other tabs and other servers.

import { ROOT } from "./root.js";

/** Returns a stored text, or the empty string. @param {string} name */
export function stored(name) {
  try {
    return sessionStorage.getItem(name + ROOT) || "";
  } catch {
    return "";
  }
}

/** @param {string} name @param {string} text empty to remove it */
export function store(name, text) {
  try {
    if (text) sessionStorage.setItem(name + ROOT, text);
    else sessionStorage.removeItem(name + ROOT);
  } catch {
    // Without session storage, nothing outlasts a reload.
  }
}

/** Returns a stored object, or null. @param {string} name @returns {any} */
export function storedJson(name) {
  return JSON.parse(stored(name) || "null");
}

/** @param {string} name @param {object | null} value null to remove it */
export function storeJson(name, value) {
  store(name, value ? JSON.stringify(value) : "");
}
