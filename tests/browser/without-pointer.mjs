// What a user does with the keyboard alone.

import assert from "node:assert/strict";
import { until } from "./harness.mjs";

const MOST_TABS = 100;

export function typist(page) {
  const hasFocus = (target) => target.evaluate((e) => e === document.activeElement);
  const keys = async (...all) => {
    for (const key of all) await page.keyboard.press(key);
  };
  /** Presses Tab or Shift-Tab until an element has the focus. */
  async function reach(target) {
    await until(`${target} to be enabled`, () => target.isEnabled());
    for (let tabs = 0; !(await hasFocus(target)); tabs += 1) {
      assert.ok(tabs < MOST_TABS, `${target} cannot be reached`);
      const isBefore = await target.evaluate(
        (e) => e.compareDocumentPosition(document.activeElement) & Node.DOCUMENT_POSITION_FOLLOWING,
      );
      await keys(isBefore ? "Shift+Tab" : "Tab");
    }
  }
  return {
    keys,
    reach,
    use: (target) => reach(target).then(() => keys("Enter")),
    write: (target, text) => reach(target).then(() => page.keyboard.insertText(text)),
    isAt: (target) => until(`the focus to be on ${target}`, () => hasFocus(target)),
    /** Waits until a control is gone, and the focus has stayed in the page's content. */
    async outlasts(control) {
      await control.waitFor({ state: "hidden" });
      await page.locator("main:focus, main :focus:visible").waitFor();
    },
    /** Opens a result of the search. */
    async find(text, option) {
      await keys("Control+k");
      await page.getByRole("combobox").waitFor();
      await page.keyboard.insertText(text);
      const result = page.getByRole("option", { name: option });
      while ((await result.getAttribute("aria-selected")) !== "true") await keys("ArrowDown");
      await keys("Enter");
    },
  };
}
