//! The token that the restore of a server has printed. All restored servers need the same state, so
//! none has it from the start. Each adds its own.

use super::Node;
use async_channel::Receiver;
use copycat_protocol::Refusal;
use copycat_protocol::access::{AWAITED, AccessChange, Hash, NewToken};
use copycat_runtime as runtime;
use futures_lite::future::or;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

/// The timeout of each step, and the pause after a failure.
const STEP_TIMEOUT: Duration = Duration::from_secs(5);
const PAUSE: Duration = Duration::from_millis(20);

async fn add_admin(node: &Arc<Node>, hash: Hash) -> Result<(), Refusal> {
    node.refresh(STEP_TIMEOUT).await?;
    let id_of = |hash| node.access_cache.table().0.find(&hash).map(|token| token.id);
    if id_of(hash).is_none() {
        let create = AccessChange::CreateToken(NewToken::admin(hash));
        node.own().await.change_access(create, STEP_TIMEOUT).await?;
    }
    if let Some(id) = id_of(AWAITED) {
        node.own().await.change_access(AccessChange::Revoke(id), STEP_TIMEOUT).await?;
    }
    Ok(())
}

/// Adds the token whose hash is in a file, if there is one, and deletes that.
pub(crate) async fn add_restored_token(node: Arc<Node>, file: PathBuf, ended: Receiver<()>) {
    let Some(hash) = std::fs::read(&file).ok().and_then(|it| it.try_into().ok()) else {
        return;
    };
    let add = async {
        while add_admin(&node, hash).await.is_err() {
            runtime::sleep(PAUSE).await;
        }
        if let Err(e) = std::fs::remove_file(&file) {
            tracing::error!(
                "{}: {e}; delete it, or a restart adds its token again",
                file.display()
            );
        }
        Ok(())
    };
    let _ = or(ended.recv(), add).await;
}
