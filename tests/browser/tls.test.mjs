// The dashboard over https, and pages of other sites that call the API.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { createServer } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { Cluster, alarm, browser, close, dashboard, until } from "./harness.mjs";

const certs = mkdtempSync(join(tmpdir(), "copycat-certs-"));
const copycat = (...words) =>
  execFileSync(process.env.COPYCAT_BINARY, words, { encoding: "utf8", stdio: "pipe" });

class Secured extends Cluster {
  /** Repeats a command until it succeeds. Node's own client does not know the CA. */
  insist(id, ...words) {
    return until(words[0], () => [copycat(...words, "--endpoint", this.url(id), "--tls", certs)]);
  }

  async ready(id) {
    await this.insist(id, "put", "secret", "behind TLS");
  }
}

test("the dashboard and allowed sites work over https", async (t) => {
  const site = createServer((_, response) => response.end("another site"));
  await new Promise((done) => site.listen(0, "127.0.0.1", done));
  t.after(() => site.close());
  const [allowed, foreign] = ["127.0.0.1", "localhost"].map(
    (host) => `http://${host}:${site.address().port}`,
  );
  copycat("cert", "init", certs, "--host", "127.0.0.1");
  const cluster = await Secured.start(["--tls", certs, "--allow-origin", allowed]);
  t.after(() => cluster.stop().then(() => rmSync(certs, { recursive: true })));
  const chrome = await browser();
  t.after(() => chrome.close());
  await until("the members' addresses", async () => {
    const [status] = await cluster.insist(1, "status");
    return cluster.ids.every((id) => status.includes(new URL(cluster.url(id)).host));
  });
  // A write through the server shows that it has these addresses, too.
  await cluster.ready(1);

  const { look, live } = dashboard(cluster, chrome, []);
  const others = [2, 3].map((id) => cluster.url(id));
  // Chromium takes further CAs only from the user's database.
  const options = { ignoreHTTPSErrors: true };
  const { page, faults, context } = await look(1, "#/keys?key=secret", options, others);
  const value = page.locator(".detail pre", { hasText: "behind TLS" });
  await value.waitFor();
  const line = await page.evaluate("import('/ui/lib/api.js').then((it) => it.curl({ path: '/' }))");
  assert.match(line, / --cacert "\$COPYCAT_CA"/);

  const renew = (days) => {
    copycat("cert", "renew", certs, "--days", days);
    for (const id of cluster.ids) cluster.signal(id, "SIGHUP");
  };
  renew("1");
  const ending = await alarm(page, /A certificate of server 2 .* ends in .*since .*cert renew/);
  renew("100");
  await ending.waitFor({ state: "detached" });

  const other = await context.newPage();
  const put = async (origin) => {
    await other.goto(origin);
    const call = (url) =>
      fetch(url, { method: "PUT", body: "x", headers: { "Copycat-Client": "page" } }).then(
        (answer) => answer.headers.get("copycat-index"),
        () => "refused",
      );
    return other.evaluate(call, `${cluster.url(1)}/v1/kv/page`);
  };
  await until("a write of the allowed site", async () => Number(await put(allowed)) > 0);
  assert.equal(await put(foreign), "refused");
  await close(other);

  await cluster.kill(1);
  await page.waitForURL((url) => others.includes(url.origin));
  await live(page);
  await value.waitFor();

  // A member that is down would go on serving without tokens.
  cluster.run(1);
  await cluster.ready(1);
  const [secret] = await cluster.insist(2, "auth", "enable");
  await page.getByLabel("Token", { exact: true }).fill(secret.trim());
  await page.getByRole("button", { name: "Sign in" }).click();
  await value.waitFor();
  assert.deepEqual(
    faults.filter((fault) => !fault.includes("Failed to load resource")),
    [],
  );
});
