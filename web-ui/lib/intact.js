// The check of a downloaded backup, whose last part has the CRC32C of all bytes before it. See
// docs/file-format.md.

/** The last part's size in bytes, its kind, and the offset of the checksum in it. */
const END = { bytes: 32, kind: 3, checksum: 24 };
/** Number of bytes that are read at a time. */
const PIECE = 4 * 1024 * 1024;

const TABLE = Int32Array.from({ length: 256 }, (_, byte) => {
  let crc = byte;
  for (let bit = 0; bit < 8; bit += 1) crc = (crc >>> 1) ^ (crc & 1 ? 0x82f63b78 : 0);
  return crc;
});

/** @param {Blob} data */
async function crc32c(data) {
  let crc = -1;
  for (let from = 0; from < data.size; from += PIECE) {
    const piece = new Uint8Array(await data.slice(from, from + PIECE).arrayBuffer());
    for (let at = 0; at < piece.length; at += 1) crc = TABLE[(crc ^ piece[at]) & 255] ^ (crc >>> 8);
  }
  return ~crc;
}

/** Returns true if a backup is complete, and is as the server sent it. @param {Blob} file */
export async function isIntact(file) {
  if (file.size <= END.bytes) return false;
  const end = new DataView(await file.slice(-END.bytes).arrayBuffer());
  if (end.getUint32(0, true) !== END.kind) return false;
  return end.getInt32(END.checksum, true) === (await crc32c(file.slice(0, -END.bytes)));
}
