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
  // Chromium itself logs every request to a server that is down, and every one that the others
  // refuse while the server that the page came from is being replaced, and so is no member.
  const expected = /Failed to load resource|blocked by CORS policy/;
  for (const fault of faults) {
    if (!expected.test(fault)) note("Alarm", WHO, "dashboard error", fault);
  }
}

await serve(() => [stayOpen()]);
