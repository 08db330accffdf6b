// Finds the names that a configuration has twice. Most programs then take one without a word.

/** A line's indentation, the dash of a list's item, and a name with its value. */
const LINE = /^(\s*)(-\s+)?(?:export\s+)?(?:(["']?)([^\s"'#:=[{][^"':=]*?)\3\s*[:=](.*))?/;

/**
 * Counts each name within its section or its parent, by indentation. In a list, only `name` and
 * `id` count, with their values.
 * @param {string} text
 */
function counted(text) {
  /** @type {Map<string, {name: string, count: number}>} */
  const found = new Map();
  let parents = [{ depth: -1, path: "" }];
  for (const [at, line] of text.split("\n").entries()) {
    if (/^\s*(#|$)/.test(line)) continue;
    const [, indent, dash = "", , name, value] = LINE.exec(line) ?? [];
    /** @param {string} path @param {string} shown */
    const count = (path, shown) =>
      found.set(path, { name: shown, count: (found.get(path)?.count ?? 0) + 1 });
    const section = /^(\[[^[\]]+\]|\[\[.+\]\]|---)\s*$/.exec(line)?.[1];
    if (section) {
      const isItem = /^(\[\[|---)/.test(section);
      if (!isItem) count(section, section);
      parents = [{ depth: -1, path: isItem ? `#${at}` : section }];
      continue;
    }
    // An item may stand at the depth of its list's name.
    const depth = indent.length + (dash ? 0.5 : 0);
    while (parents[parents.length - 1].depth >= depth) parents.pop();
    const list = parents[parents.length - 1].path;
    if (dash || !name) parents.push({ depth, path: `${list}#${at}` });
    if (!name) continue;
    const parent = parents[parents.length - 1].path;
    count(`${parent}/${name}`, name);
    const label = `${name}: ${value.replace(/^\s*["']?|["']?,?\s*$/g, "")}`;
    if (/^(name|id)$/.test(name)) count(`${parent.replace(/#\d+$/, "#")}/${label}`, label);
    parents.push({ depth: indent.length + dash.length, path: `${parent}/${name}` });
  }
  return found;
}

/**
 * Returns the names that a merge has twice, although neither edit has.
 * @param {string} merged @param {string[]} edits
 */
export function namesTwice(merged, edits) {
  /** @param {string} text */
  const twice = (text) =>
    [...counted(text).values()].flatMap(({ name, count }) => (count > 1 ? name : []));
  const before = new Set(edits.flatMap(twice));
  return [...new Set(twice(merged))].filter((name) => !before.has(name));
}
