// The operations of the TypeScript package, for `Remote` in libraries.py.

/** @type {any} The type checker of benchmarks has no types of Node. */
const [{ createInterface }, { stdin }] = await Promise.all(
  ["node:readline", "node:process"].map((name) => import(name)),
);
/** @type {any} The benchmark installs the package beside a copy of this file. */
const { Client, txn } = await import(String("copycat-client"));
const client = new Client();
/** @type {AsyncIterator<unknown>} */
let updates;

/** @type {Record<string, (...words: string[]) => Promise<unknown>>} */
const OPERATIONS = {
  get: async (key) => (await client.get(key)).value.length,
  put: async (key, value) => void (await client.put(key, value)),
  async txn(prefix, count, value) {
    const put = (/** @type {number} */ n) => txn.put(prefix + String(n).padStart(7, "0"), value);
    await client.transaction([], [...Array(Number(count)).keys()].map(put));
  },
  items: async (prefix) => (await client.list(prefix)).length,
  delete: (prefix) => client.deletePrefix(prefix),
  lock: async (name) => (await client.lock(name)).release(),
  async watch(key) {
    updates = client.watch(key, { exact: true });
    await updates.next();
  },
  event: async () => void (await updates.next()),
  async queue(prefix) {
    await client.push(prefix, "job");
    await client.pop(prefix);
  },
  document: async (prefix) => Object.keys((await client.watchDocument(prefix).next()).value).length,
  history: async (key) => (await client.history(key)).length,
  undo: async (index) => void (await client.undo(Number(index))),
};

for await (const line of createInterface({ input: stdin })) {
  const [operation, times, ...words] = line.split(" ");
  let result;
  for (let n = 0; n < Number(times); n += 1) result = await OPERATIONS[operation](...words);
  console.log(result ?? "-");
}
await client.close();
