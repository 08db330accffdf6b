// Who has changed a key since an edit began.

import { get } from "../../lib/api.js";
import { useAsked } from "../../lib/asked.js";
import { author } from "../../lib/commands.js";
import { actor } from "../../lib/format.js";
import { mayCluster } from "../../lib/rights.js";

const UNKNOWN = "another client";

/** Names who wrote a key's version. Without tokens, only the log knows that. @param {any} item */
export function useAuthor({ version, changed_by, changed_by_token }) {
  const path = `/v1/log/entries?from=${version}&limit=1`;
  const entry = useAsked(async () => mayCluster("admin") && (await get(path)).entries[0], [path]);
  const logged = entry.data?.index === version && author(entry.data);
  return actor(changed_by || logged || UNKNOWN, changed_by_token);
}

/**
 * Names the authors of the versions after `since`, up to that of the item.
 * @param {string} id @param {number} since @param {any} item
 */
export function useAuthors(id, since, item) {
  const last = useAuthor(item);
  const path = `/v1/history?key=${id}&values=none&limit=100`;
  /** @type {any[]} */
  const versions = useAsked(() => get(path), [path, item.version]).data?.versions ?? [];
  const earlier = versions
    .filter(({ index }) => index > since && index < item.version)
    .map((version) => actor(version.author || UNKNOWN, version.author_token));
  return [...new Set([...earlier.reverse(), last])];
}
