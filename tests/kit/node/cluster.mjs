// A cluster of server processes. COPYCAT_BINARY names their program.

import { spawn } from "node:child_process";
import { once } from "node:events";
import { closeSync, existsSync, mkdtempSync, openSync, readFileSync, rmSync } from "node:fs";
import http from "node:http";
import https from "node:https";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { freePorts, HOST } from "./ports.mjs";
import { until } from "./wait.mjs";

export const BINARY = process.env.COPYCAT_BINARY ?? "";

export class Cluster {
  directory = mkdtempSync(join(tmpdir(), "copycat-test-"));
  /** @type {Map<number, import("node:child_process").ChildProcess>} */
  processes = new Map();

  /** @param {string[]} flags @param {number} size @param {number} first the first port */
  constructor(flags, size, first) {
    this.flags = flags;
    this.first = first;
    this.ids = Array.from({ length: size }, (_, n) => n + 1);
    this.ca = flags.includes("--tls") ? join(flags[flags.indexOf("--tls") + 1], "ca.crt") : "";
  }

  /** @param {string[]} flags */
  static async start(flags = [], size = 3) {
    if (!existsSync(BINARY)) throw new Error("COPYCAT_BINARY names no program");
    const cluster = new this(flags, size, await freePorts());
    process.once("exit", () => cluster.stop());
    cluster.prepare();
    for (const id of cluster.ids) cluster.run(id);
    await Promise.all(cluster.ids.map((id) => cluster.ready(id)));
    return cluster;
  }

  /** Runs before the first server starts. */
  prepare() {}

  /** @param {number} id */
  url(id) {
    return `${this.ca ? "https" : "http"}://${HOST}:${this.first + id - 1}`;
  }

  /** @param {number} id */
  peer(id) {
    return `${HOST}:${this.first + 9 + id}`;
  }

  /** @param {number} id */
  line(id, peer = this.peer(id)) {
    const own = ["--id", String(id), "--data", join(this.directory, `server-${id}`)];
    return [BINARY, "server", ...own, "--http", new URL(this.url(id)).host, "--peer", peer];
  }

  /** @param {number} id */
  run(id, how = ["--bootstrap", this.ids.map((it) => `${it}=${this.peer(it)}`).join(",")]) {
    const log = openSync(join(this.directory, `server-${id}.log`), "a");
    const [program, ...rest] = [...this.line(id), ...how, ...this.flags];
    this.processes.set(id, spawn(program, rest, { stdio: ["ignore", log, log] }));
    closeSync(log);
  }

  /** @param {number} id */
  log(id) {
    return readFileSync(join(this.directory, `server-${id}.log`), "utf8");
  }

  /** @param {number} id */
  async ready(id) {
    const options = { agent: false, ca: this.ca && readFileSync(this.ca) };
    const ask = () => (this.ca ? https : http).get(`${this.url(id)}/readyz`, options);
    const isReady = async () => (await once(ask(), "response"))[0].resume().statusCode === 200;
    await until(`server ${id} to be ready`, isReady).catch((cause) => {
      throw new Error(this.log(id), { cause });
    });
  }

  /** @param {number} id */
  async kill(id) {
    const child = this.processes.get(id);
    if (!child) throw new Error(`server ${id} is not running`);
    this.processes.delete(id);
    if (child.kill("SIGKILL")) await once(child, "exit");
  }

  async stop() {
    await Promise.all([...this.processes.keys()].map((id) => this.kill(id)));
    rmSync(this.directory, { recursive: true, force: true });
  }
}
