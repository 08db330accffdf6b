// An operator's dashboard, open for the whole run. It must be live at the end, without errors.

import { readFileSync } from "node:fs";
import { browser, dashboard, watched } from "../../browser/harness.mjs";
import { note, phase, serve, urls, WHO } from "./kit.mjs";

const chrome = await browser();
process.once("SIGTERM", () => chrome.close().finally(() => process.exit()));
// Chromium takes further CAs only from the user's database.
const { page, faults } = await watched(await chrome.newContext({ ignoreHTTPSErrors: true }), urls);
const { live } = dashboard();
let isSignedIn = false;

// The protocol has the browser's own times. On a busy machine, its events arrive here much later.
const network = await page.context().newCDPSession(page);
const requests = new Map();
function failed({ requestId, timestamp, corsErrorStatus }, error) {
  const sent = requests.get(requestId);
  const end = sent.wallTime + timestamp - sent.timestamp;
  const origin = corsErrorStatus || sent.request.method === "OPTIONS" ? new URL(urls[0]).host : "";
  note("FailedLoad", sent.request.url, sent.wallTime, end, error, origin);
}
network.on("Network.requestWillBeSent", (it) => requests.set(it.requestId, it));
network.on("Network.loadingFailed", (it) => it.canceled || failed(it, it.errorText));
network.on("Network.responseReceived", (it) => {
  const { status } = it.response;
  if (status >= 400 && (isSignedIn || status !== 401)) failed(it, status);
});
await network.send("Network.enable");

await page.goto(urls[0]);
const secret = readFileSync(process.env.COPYCAT_TOKEN_FILE, "utf8");
await page.getByLabel("Token", { exact: true }).fill(secret);
await page.getByRole("button", { name: "Sign in" }).click();
await live(page);
isSignedIn = true;

async function stayOpen() {
  await phase("stop");
  await live(page).catch(async () => faults.push(`not live: ${await page.innerText("body")}`));
  // The journal has these already, and the checks compare them with the outages.
  const recorded = /Failed to load resource|blocked by CORS policy/;
  for (const fault of faults) {
    if (!recorded.test(fault)) note("Alarm", WHO, "dashboard error", fault);
  }
}

await serve(() => [stayOpen()]);
