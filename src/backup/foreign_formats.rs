//! The usual tools with which a backup may have been packed.

use std::io::{Error, ErrorKind};

/// The number of bytes that tell them apart.
pub(super) const BEGINNING: usize = 512;

/// The offset and the bytes of each format's mark, its name, and the command that unpacks it.
const FORMATS: [(usize, &[u8], &str, &str); 11] = [
    (0, b"\x1f\x8b", "gzip", "gzip -d"),
    (0, b"\x28\xb5\x2f\xfd", "zstd", "zstd -d"),
    (0, b"\xfd7zXZ\0", "xz", "xz -d"),
    (0, b"BZh", "bzip2", "bzip2 -d"),
    (0, b"\x04\x22\x4d\x18", "lz4", "lz4 -d"),
    (0, b"PK\x03\x04", "zip", "unzip"),
    (0, b"7z\xbc\xaf\x27\x1c", "7-Zip", "7z x"),
    (0, b"Q0NBVEJBQ0", "base64", "base64 -d"),
    (0, b"age-encryption.org/", "age", "age -d"),
    (0, b"-----BEGIN PGP MESSAGE", "PGP", "gpg -d"),
    (257, b"ustar", "tar", "tar -xf"),
];

/// Returns the error for a file that begins so, if it is packed or a piece.
pub(super) fn error(beginning: &[u8]) -> Option<Error> {
    if beginning.starts_with(super::piece::MAGIC) {
        let text = "it is a piece, which needs its own name and the files before it";
        return Some(Error::new(ErrorKind::InvalidData, text));
    }
    let has = |at: usize, mark| beginning.get(at..).is_some_and(|rest| rest.starts_with(mark));
    let (.., name, command) = FORMATS.iter().find(|it| has(it.0, it.1))?;
    let text = format!("it is packed with {name}: unpack it with `{command}` first");
    Some(Error::new(ErrorKind::InvalidData, text))
}

#[cfg(test)]
mod tests {
    use crate::Reader;

    #[test]
    fn packed_backup_is_not_called_damaged() {
        let error = |at, mark: &[u8]| {
            let file = [&vec![b'a'; at], mark, &[0; 99]].concat();
            Reader::new(&file[..]).unwrap_err().to_string()
        };
        for (at, mark, name, _) in super::FORMATS {
            let text = error(at, mark);
            assert!(text.contains(name) && !text.contains("damaged"), "{text}");
        }
        assert!(error(0, b"CCATPIEC").contains("a piece"));
        assert!(error(1, b"\x1f\x8b").contains("not a backup"));
    }
}
