// All that needs Node's own modules. Browsers never load this module, or those behind it.

import { hostname } from "node:os";
import { basename } from "node:path";

export { connect } from "./sockets.js";
export { handOver, heldLocks } from "./tasks.js";

export function processName(): string {
  return `${hostname().slice(0, 64)}:${process.pid} ${basename(process.argv[1] ?? "")}`;
}
