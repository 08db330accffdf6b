// An operator's dashboard, open for the whole run. It must be live at the end, without errors.

import { browser, dashboard, watched } from "../../browser/harness.mjs";
import { note, phase, serve, urls, WHO } from "./kit.mjs";

const chrome = await browser();
process.once("SIGTERM", () => chrome.close().finally(() => process.exit()));
// Chromium takes further CAs only from the user's database.
const { page, faults } = await watched(await chrome.newContext({ ignoreHTTPSErrors: true }), urls);
const { live } = dashboard();

await page.goto(urls[0]);
await page.getByLabel("Token", { exact: true }).fill(process.env.COPYCAT_TOKEN);
await page.getByRole("button", { name: "Sign in" }).click();
await live(page);

async function stayOpen() {
  await phase("stop");
  await live(page).catch(async () => faults.push(`not live: ${await page.innerText("body")}`));
  // Chromium itself logs every request to a server that is down.
  for (const fault of faults) {
    if (!fault.includes("Failed to load resource")) note("Alarm", WHO, "dashboard error", fault);
  }
}

await serve(() => [stayOpen()]);
