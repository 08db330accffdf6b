//! The state of a backup after its pieces.

use super::archive::{Archive, Chain, Choice, Cipher, Link, Piece, Route};
use super::contents::{configuration_in, state};
use super::from_state::adoption;
use super::piece::{Head, Pages, damaged};
use super::without_history::TrimmedSnapshot;
use super::{Reader, SavedKeys, prefetch};
use crate::engine::machine::{SnapshotReader, access_and_time};
use crate::store::shipping::{Delays, Effect};
use copycat_protocol::access::{Access, Hash};
use std::io::{self, BufReader, Cursor, Error, Read};

/// The size in bytes below which a piece is read ahead.
const SMALL: u64 = 1 << 20;

/// A table of tokens, with the log time and the feature level of its state.
struct Table {
    access: Access,
    time: u64,
    level: u32,
}

/// The files of a cluster at a target, and the means to read them.
pub struct Files<'a> {
    /// The target.
    pub archive: &'a Archive,
    /// The files.
    pub chain: &'a Chain,
    /// The decryption.
    pub cipher: &'a dyn Cipher,
}

impl Files<'_> {
    fn open(&self, file: Link) -> io::Result<Box<dyn Read>> {
        self.cipher.apply(self.archive.read(&file.to_string())?)
    }

    /// Returns the plain bytes of a piece, if it is small.
    fn whole(&self, piece: Piece) -> io::Result<Option<Vec<u8>>> {
        let mut bytes = Vec::with_capacity(8 << 10);
        let length = self.open(Link::Piece(piece))?.take(SMALL).read_to_end(&mut bytes)?;
        Ok(((length as u64) < SMALL).then_some(bytes))
    }

    fn head(&self, piece: Piece) -> io::Result<Head> {
        Ok(Pages::open(piece, self.open(Link::Piece(piece))?)?.0)
    }

    fn at(&self, file: Link, error: &Error) -> String {
        let location = self.archive.location().of(file);
        let text = error.to_string();
        if text.starts_with(&location) { text } else { format!("{location}: {text}") }
    }

    /// Names the piece that is missing after an index, if a later one shows that there was one.
    #[must_use]
    pub fn missing_after(&self, index: u64) -> Option<String> {
        let next = self.chain.after_gap(index)?;
        let named = self.head(next).ok().and_then(|head| Link::parse(&head.previous));
        let file = named.map_or("a piece".into(), |it| self.archive.location().of(it));
        let first = index + 1;
        let last = next.after;
        Some(format!("{file} is missing, so no file has the changes from index {first} to {last}"))
    }

    /// Applies the pieces of a route to the state of its backup. After an error, the state is of no
    /// use. The error comes with the last file that was applied.
    pub fn follow(&self, saved: &mut SavedKeys, route: &Route) -> Result<(), (String, Link)> {
        let mut done = Link::Backup(route.base);
        let mut time = 0;
        let mut rules = None;
        let mut delays = Delays::default();
        prefetch::in_order(&route.pieces, &|&piece| self.whole(piece), |&piece, whole| {
            let file = Link::Piece(piece);
            let from = whole.and_then(|whole| match whole {
                Some(bytes) => Ok(Box::new(Cursor::new(bytes)) as _),
                None => self.open(file),
            });
            let head = from.and_then(|from| saved.apply(piece, from, &mut delays));
            let head = head.map_err(|e| (self.at(file, &e), done))?;
            done = file;
            time = head.time;
            rules = Some(head).filter(|head| !head.access.is_empty()).or(rules.take());
            Ok(())
        })?;
        if route.pieces.is_empty() {
            return Ok(());
        }
        let finished = saved.finish(done.end().index, time, rules.as_ref(), delays);
        finished.map_err(|e| (self.at(done, &e), Link::Backup(route.base)))
    }

    /// Reads the table of a backup, and none of its keys.
    fn table_of(&self, file: Link) -> io::Result<Table> {
        let from = BufReader::with_capacity(1 << 20, self.open(file)?);
        let mut reader = Reader::new(from).map_err(Error::other)?;
        let trimmed = TrimmedSnapshot::read(reader.header(), &mut || reader.next_part());
        let file = trimmed.map_err(Error::other)?.load()?;
        let read = state(&file).and_then(access_and_time).zip(configuration_in(&file));
        let ((access, time), configuration) =
            read.ok_or_else(|| Error::other("this version cannot read its tokens"))?;
        Ok(Table { access: Access::clone(&access), time, level: configuration.feature_level.used })
    }

    /// Returns the newest wanted table after an index, from the last backup and the pieces.
    fn newest_table(
        &self,
        index: u64,
        is_wanted: fn(&Access) -> bool,
        unread: &mut dyn FnMut(String),
    ) -> Option<Table> {
        let backup = self.chain.backups.last().copied().map(Link::Backup);
        let pieces = self.chain.pieces.iter().copied().map(Link::Piece);
        let mut later = Vec::from_iter(backup.into_iter().chain(pieces));
        later.retain(|it| it.end().index > index);
        later.sort_by_key(|it| it.end().index);
        let mut latest = 0;
        let mut covered = None;
        later.into_iter().rev().find_map(|file| {
            let read = || match file {
                Link::Piece(piece) => {
                    let head = self.head(piece)?;
                    let rules =
                        head.rules()?.map(|(rules, access)| (access, rules.feature_level.used));
                    Ok((head.time, rules, piece.after))
                }
                Link::Backup(_) => {
                    let Table { access, time, level } = self.table_of(file)?;
                    Ok((time, Some((access, level)), 0))
                }
            };
            let (time, rules, after) = read().map_err(|e: Error| unread(self.at(file, &e))).ok()?;
            if covered.replace(after).is_some_and(|first| first > file.end().index) {
                self.missing_after(file.end().index).into_iter().for_each(&mut *unread);
            }
            latest = latest.max(time);
            let (access, level) = rules.filter(|(access, _)| is_wanted(access))?;
            Some(Table { access, time: latest, level })
        })
    }

    /// Gives a chosen state the newest tokens of its line, so that none comes back that has ended
    /// since. Returns whether they differ. `unread` is told of each file that may have newer ones,
    /// and cannot be read.
    pub fn update_tokens(
        &self,
        saved: &mut SavedKeys,
        choice: &Choice,
        unread: &mut dyn FnMut(String),
    ) -> io::Result<bool> {
        let chosen = choice.file.end();
        let after = |cluster| if cluster == chosen.cluster { chosen.index } else { 0 };
        let tails = Vec::from_iter(
            choice
                .onward
                .iter()
                .rev()
                .filter_map(|&cluster| Some((cluster, choice.timeline.tails.get(&cluster)?))),
        );
        let mut table = tails.iter().find_map(|&(cluster, chain)| {
            Files { chain, ..*self }.newest_table(after(cluster), |_| true, unread)
        });
        // Tokens that were turned off later stay on, as they last were.
        if table.take_if(|it| !it.access.is_enabled()).is_some()
            && saved.state.access().is_enabled()
        {
            for (cluster, tail) in tails {
                let pieces = self.archive.pieces(cluster, after(cluster)..u64::MAX)?;
                let chain = &Chain { pieces, backups: tail.backups.clone() };
                table = Files { chain, ..*self }.newest_table(
                    after(cluster),
                    Access::is_enabled,
                    unread,
                );
                if table.is_some() {
                    break;
                }
            }
        }
        Ok(table.is_some_and(|later| saved.take_tokens(&later)))
    }
}

impl SavedKeys {
    /// Applies the keys and the idempotency keys of a piece, and notes its delays. Returns its
    /// head.
    fn apply(
        &mut self,
        piece: Piece,
        from: Box<dyn Read>,
        delays: &mut Delays,
    ) -> io::Result<Head> {
        let (head, mut pages) = Pages::open(piece, from)?;
        delays.update(&head.delays).ok_or_else(|| damaged("its lock delays cannot be read"))?;
        let level = head.rules()?.map_or(0, |(it, _)| it.feature_level.used);
        self.raise_level(level);
        let mut previous: Option<Vec<u8>> = None;
        while let Some(page) = pages.next()? {
            let mut reader = SnapshotReader::new(page, &|_| None);
            while !reader.rest().is_empty() {
                let (key, effect): (&[u8], Effect<'_>) = reader.read().map_err(Error::other)?;
                if head.names_all {
                    self.discard_between(previous.as_deref(), Some(key));
                    previous = Some(key.into());
                }
                self.amend(key, &effect)?;
            }
        }
        if head.names_all {
            self.discard_between(previous.as_deref(), None);
        }
        while let Some(page) = pages.next()? {
            self.state.add_keys(page, head.time).map_err(Error::other)?;
        }
        pages.end().map(|()| head)
    }

    fn discard_between(&mut self, after: Option<&[u8]>, before: Option<&[u8]>) {
        self.state.amend(|store, context| store.discard_between(after, before, context));
        self.lost.retain(|key| Some(&key[..]) <= after || before.is_some_and(|end| **key >= *end));
    }

    fn amend(&mut self, key: &[u8], effect: &Effect<'_>) -> io::Result<()> {
        let amended = self.state.amend(|store, context| store.apply_effect(key, effect, context));
        match (amended, effect) {
            (Some(()), _) => _ = self.lost.remove(key),
            (None, Effect::Lost(_)) => _ = self.lost.insert(key.into()),
            (None, _) if self.lost.contains(key) => {}
            (None, _) => return Err(damaged("it keeps a key that the files before it lack")),
        }
        let Effect::Put(put) = effect else { return Ok(()) };
        let Some(entry) = adoption(self.state.applied() + 1, self.term, key, put.value) else {
            return Ok(());
        };
        self.state.apply(entry.borrow()).map_err(Error::other)?;
        let mut entries = self.entries.lock();
        if entries.len() > 2 * self.state.live() {
            entries.retain(|index| self.state.is_live(index));
        }
        entries.push(&entry, None)
    }

    /// Moves on to the end of the last piece, with the last rules.
    fn finish(
        &mut self,
        index: u64,
        time: u64,
        last: Option<&Head>,
        delays: Delays,
    ) -> io::Result<()> {
        self.state.skip_to(index, time);
        self.state.amend(|store, context| {
            store.forget_removals(context);
            store.restore_delays(delays, context);
        });
        let Some((head, (configuration, access))) =
            last.zip(last.map(Head::rules).transpose()?.flatten())
        else {
            return Ok(());
        };
        self.configuration.settings = configuration.settings;
        self.state.set_access(access);
        let limits = self.state.machine_to_fill().set_limits(&head.limits);
        limits.ok_or_else(|| damaged("its quotas cannot be read"))
    }

    /// Takes over the tokens of a later state. Returns whether they differ.
    fn take_tokens(&mut self, later: &Table) -> bool {
        let access = later.access.earlier_by(later.time.saturating_sub(self.state.time()));
        let differs = !access.has_same_rules(self.state.access());
        if differs {
            self.raise_level(later.level);
            self.state.set_access(access);
            // The ids of tokens are indexes, and none is given out twice.
            self.state.skip_to(later.access.index(), 0);
        }
        differs
    }

    /// Replaces all tokens and issuers by one administrator with this hash.
    pub fn replace_tokens(&mut self, hash: Hash) {
        self.state.skip_to(self.state.applied() + 1, 0);
        let at = (self.state.applied(), self.state.time());
        self.state.set_access(self.state.access().with_only(hash, at));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::machine::Executor;
    use crate::engine::{Configuration, FeatureLevel, LEVEL};
    use crate::from_state::backup_of;
    use crate::store::Store;
    use copycat_protocol::access::{AccessChange, MEMBER, NewIssuer, NewToken};

    /// The index and the log time of the saved state.
    const SAVED: (u64, u64) = (10, 1000);

    /// Returns a table with an issuer, and tokens whose hashes have the bytes 1 and 2.
    fn table() -> Access {
        let issuer = NewIssuer { url: "url".into(), audience: "us".into(), keys: None };
        let changes = [
            AccessChange::Enable([1; 32]),
            AccessChange::CreateToken(NewToken::admin([2; 32])),
            AccessChange::PutIssuer("ci".into(), issuer),
        ];
        (1..).zip(changes).fold(Access::default(), |table, (index, change)| {
            table.changed(change, MEMBER, (index, 0)).unwrap()
        })
    }

    fn load(mut backup: impl Read) -> SavedKeys {
        SavedKeys::load(&mut backup, None, std::env::temp_dir()).unwrap()
    }

    fn saved() -> SavedKeys {
        let mut state = Executor::of_log(Store::default());
        state.raise_level(LEVEL);
        state.set_access(table());
        state.skip_to(SAVED.0, SAVED.1);
        let feature_level = FeatureLevel { allowed: LEVEL, used: LEVEL, held: false };
        let configuration = Configuration { feature_level, ..Configuration::default() };
        load(backup_of(state, 1, configuration, |_| unreachable!("it holds no entry")).unwrap())
    }

    /// Returns the bytes of the hashes that a state accepts.
    fn accepted(saved: &SavedKeys) -> Vec<u8> {
        let (access, time) = (saved.state.access(), saved.state.time());
        let is_live = |byte: &u8| access.find(&[*byte; 32]).is_some_and(|it| it.is_live(time));
        (1..10).filter(is_live).collect()
    }

    #[test]
    fn copy_with_new_tokens_accepts_no_earlier_token_and_no_issuer() {
        let mut copy = saved();
        copy.replace_tokens([7; 32]);
        let copy = load(copy.into_backup().unwrap());
        assert_eq!(accepted(&copy), [7]);
        assert_eq!(copy.state.access().issuers().len(), 0);
        // Sessions and the history know tokens by their ids.
        assert_eq!(copy.state.access().find(&[7; 32]).unwrap().id, SAVED.0 + 1);
        assert_eq!(copy.index(), SAVED.0 + 1);
    }

    #[test]
    fn earlier_state_accepts_only_the_tokens_that_are_valid_later() {
        let expiring = |byte, ttl_ms| NewToken { ttl_ms, ..NewToken::admin([byte; 32]) };
        let changes = [
            AccessChange::Revoke(2),
            AccessChange::CreateToken(expiring(3, 3000)),
            AccessChange::CreateToken(expiring(4, 3001)),
        ];
        let access = (20..).zip(changes).fold(table(), |table, (index, change)| {
            table.changed(change, MEMBER, (index, 2000)).unwrap()
        });
        let mut earlier = saved();
        assert!(!earlier.take_tokens(&Table { access: table(), time: 5000, level: LEVEL }));
        assert!(earlier.take_tokens(&Table { access, time: 5000, level: LEVEL }));
        let earlier = load(earlier.into_backup().unwrap());
        assert_eq!(accepted(&earlier), [1, 4]);
        assert_eq!(earlier.index(), 22, "no id is given out twice");
    }
}
