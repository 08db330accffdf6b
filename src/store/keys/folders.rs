//! The largest folders.

use super::record::Record;
use copycat_protocol::traffic::{FolderSize, folders};
use std::collections::BTreeSet;

/// Returns the largest folders of records in the order of their keys, the largest first. A folder
/// whose keys are all in one below it is left out.
pub(crate) fn largest<'a>(
    records: impl Iterator<Item = &'a Record>,
    limit: usize,
) -> Vec<FolderSize> {
    // The folders of the last key, each with the number of keys in its last subfolder.
    let mut open = Vec::<(FolderSize, u64)>::new();
    let mut found = BTreeSet::new();
    for record in records.map(Some).chain([None]) {
        let key = record.map_or(&[][..], Record::key);
        while let Some((folder, below)) =
            open.pop_if(|(folder, _)| !key.starts_with(&folder.prefix))
        {
            if let Some((_, in_subfolder)) = open.last_mut() {
                *in_subfolder = folder.keys;
            }
            found.extend((folder.keys > below).then_some(folder));
            if found.len() > limit {
                found.pop_first();
            }
        }
        for prefix in folders(key).skip(open.len()) {
            open.push((FolderSize { prefix: prefix.into(), ..FolderSize::default() }, 0));
        }
        let bytes = record.map_or(0, Record::bytes);
        for (folder, _) in &mut open {
            folder.keys += 1;
            folder.bytes += bytes;
        }
    }
    found.into_iter().rev().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn folders_are_ranked_without_those_that_only_wrap_another() {
        let sizes = [("/r/a/1", 94), ("/r/a/2", 94), ("/r/b/c/1", 42), ("top", 999), ("x/1", 7)];
        let records = sizes.map(|(key, bytes)| Record::bare(key.as_bytes(), &vec![0; bytes]));
        let found = largest(records.iter(), 3).into_iter().map(|it| (it.prefix, it.keys, it.bytes));
        let wanted = [("/r/", 3, 250), ("/r/a/", 2, 200), ("/r/b/c/", 1, 50)];
        assert_eq!(Vec::from_iter(found), wanted.map(|(a, b, c)| (Vec::from(a), b, c)));
    }
}
