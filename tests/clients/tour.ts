// Keys, lists, locks, events and changes through a generated client, without a cast.

import assert from "node:assert/strict";
import createClient from "openapi-fetch";
import type { paths } from "./api.js";

const api = createClient<paths>({ baseUrl: process.env.COPYCAT });

/** Returns the JSON of an answer. */
async function json<T>(call: Promise<{ data?: T; error?: unknown }>): Promise<T> {
  const { data, error } = await call;
  assert.ok(data !== undefined, JSON.stringify(error));
  return data;
}

const { session, index } = await json(api.POST("/v1/sessions", { body: { timeout: "5m" } }));
const own = { path: { session } };
const [prefix, key, name] = ["ts/", "ts/a", "ts"];
await json(api.POST("/v1/sessions/{session}/watches", { params: own, body: { prefix } }));

const lock = { path: { name }, query: { session } };
const held = await json(api.PUT("/v1/locks/{name}", { params: lock }));
assert.ok("token" in held);
const params = { path: { key }, query: { lock: name, token: held.token } };
const put = () => api.PUT("/v1/kv/{key}", { params, body: "one", bodySerializer: (body) => body });
const { version } = await json(put());
await json(api.DELETE("/v1/locks/{name}", { params: lock }));
assert.equal((await put()).error?.code, "lock_token_stale");

const read = api.GET("/v1/kv/{key}", { params: { path: { key } }, parseAs: "text" });
assert.equal((await read).data, "one");

const page = await json(api.GET("/v1/kv", { params: { query: { prefix } } }));
assert.ok("items" in page && "key" in page.items[0] && page.items[0].value === "one");

const { batches } = await json(api.GET("/v1/sessions/{session}/events", { params: own }));
const [event] = batches[0].events;
assert.ok(event.type === "put" && event.key === key);

const query = { prefix, after: index };
const { changes } = await json(api.GET("/v1/changes", { params: { query } }));
assert.deepEqual([changes[0].index, changes[0].value], [version, "one"]);
