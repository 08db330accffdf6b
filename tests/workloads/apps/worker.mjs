// A queue worker in Node. A job begins with the number of seconds that it takes.

import { Client, text, txn } from "copycat-client";
import { call, digest, holding, isRunning, note, sleep, WHO } from "./kit.mjs";

/** The worker is killed while it has this one. */
const FATAL_JOB = 8;
const client = new Client();

for (let n = 1; ; n++) {
  const job = await client.claim("jobs/", { waitMs: Infinity });
  const key = text(job.key);
  await holding(key, job, 0, async () => {
    for (let left = parseInt(text(job.value), 10); left && isRunning; left--) await sleep(1000);
  });
  if (n === FATAL_JOB && isRunning) {
    note("Mark", WHO, "killed");
    process.kill(process.pid, "SIGKILL");
  }
  await call("finish", key, "", async () => {
    await job.finish(digest(job.value), { operations: [txn.add(`runs/${key}`)] });
  });
  await job.release();
}
