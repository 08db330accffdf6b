/// <reference lib="es2020" preserve="true" />
/// <reference lib="esnext.disposable" preserve="true" />

export { Client } from "./client.js";
export * from "./errors.js";
export type { FinishOptions, Job } from "./job.js";
export type { CallOptions, Keys, PutOptions, WriteOptions } from "./keys.js";
export type { Lock, LockOptions } from "./lock.js";
export type { ClaimOptions } from "./queue.js";
export type { Consistency, ReadOptions } from "./reads.js";
export type { RetryOptions } from "./retries.js";
export type { Session, SessionOptions } from "./session.js";
export type { ClientOptions } from "./settings.js";
export * as txn from "./txn.js";
export type { Data, Difference, Holder, Item, Revision } from "./values.js";
export { text } from "./values.js";
export type { Change, Update, WatchOptions } from "./watch.js";
