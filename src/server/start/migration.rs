//! The check before a server opens a directory that needs a migration.

use super::settings::Settings;
use crate::disk::open::storage_name;
use crate::engine::{Configuration, Index, NamedSettings, OLDEST_LEVEL, ServerId, decode};
use crate::peer::greeting::{Hello, Me, Purpose, WIRE_VERSION, Welcome, greet};
use crate::{ServerError, ServerErrorKind, Storage};
use copycat_runtime as runtime;
use copycat_storage::{FileDisk, stored_configuration};
use std::time::Duration;

/// The time for which a member may take to answer.
const REPLY_TIMEOUT: Duration = Duration::from_secs(2);

fn stored(settings: &Settings) -> Option<Configuration> {
    let Some(Storage::Mapped(path)) = &settings.storage else { return None };
    let bytes = stored_configuration(&FileDisk::open_read_only(path).ok()?)?;
    decode::<(Index, Configuration)>(&bytes).ok().map(|(_, it)| it)
}

/// Fails if a majority of the voters run the previous release below [`OLDEST_LEVEL`]. They would go
/// on without this server, and its directory must stay fit for their release.
pub(super) fn check(settings: &Settings, own_address: &str) -> Result<(), ServerError> {
    let Some(known) = stored(settings).filter(Configuration::needs_migration) else {
        return Ok(());
    };
    let identity = known.members.get(&settings.id).and_then(|it| it.identity).unwrap_or(0);
    let peer = own_address.into();
    let me = Me {
        id: settings.id,
        identity,
        digest: 0,
        http: String::new(),
        peer,
        given: NamedSettings::default(),
    };
    let hello = Hello::new(&me, known.cluster, known.settings, Purpose::Members);
    let is_old = |id: &ServerId| {
        let greeted = greet(&*settings.transport, &known.members[id].peer, hello.clone(), 0);
        matches!(runtime::block_on(runtime::io_timeout(REPLY_TIMEOUT, greeted)),
            Ok((_, Welcome::Joined { configuration, .. }, version))
                if version < WIRE_VERSION && configuration.needs_migration())
    };
    let old = known.voters().filter(|&id| id != settings.id).filter(is_old).count();
    if old * 2 <= known.voters().count() {
        return Ok(());
    }
    let text = format!(
        "{}: its cluster runs 0.6.0 below feature level {OLDEST_LEVEL}; nothing was changed: start \
         this server with 0.6.0 again, run `copycat cluster level --finalize`, and upgrade then",
        storage_name(settings)
    );
    Err(ServerError::of_kind(ServerErrorKind::Parameters, text))
}
