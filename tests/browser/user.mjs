// What a user does and sees on one page.

import assert from "node:assert/strict";
import { until, visit } from "./harness.mjs";

export function user(page) {
  const dialog = page.getByRole("dialog");
  const button = (name, within = page) => within.getByRole("button", { name, exact: true }).last();
  return {
    page,
    dialog,
    button,
    go: (to) => visit(page, to),
    says: (selector, hasText) => page.locator(selector, { hasText }).first().waitFor(),
    press: (name, within) => button(name, within).click(),
    async choose(menu, item) {
      await page.getByRole("button", { name: menu }).click();
      await page.getByRole("menuitem", { name: item }).click();
    },
    async confirm(verb) {
      await button(verb, dialog).click();
      await dialog.waitFor({ state: "detached" });
    },
    /** Waits until an element is on the screen, with nothing over its top and its bottom. */
    sees: (locator) =>
      until(`${locator} to be in view`, () =>
        locator.evaluate((e) => {
          const { left, width, top, bottom } = e.getBoundingClientRect();
          const isOnTop = (y) => e.contains(document.elementFromPoint(left + width / 2, y));
          return isOnTop(top + 3) && isOnTop(bottom - 3);
        }),
      ),
    /** Takes a picture if COPYCAT_SHOTS names a directory. */
    async shoot(name) {
      const [folder, { width }] = [process.env.COPYCAT_SHOTS, page.viewportSize()];
      if (folder) await page.screenshot({ path: `${folder}/${name}-${width}.png` });
    },
  };
}

/** Fails for anything in the console but the failures of requests. */
export const assertQuiet = (faults) =>
  assert.deepEqual(
    faults.splice(0).filter((fault) => !/load resource/.test(fault)),
    [],
  );
