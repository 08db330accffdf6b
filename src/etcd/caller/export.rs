//! The state for `etcdctl snapshot save`.

use super::Caller;
use copycat_engine::machine::Executor;
use copycat_protocol::MemberType;
use copycat_protocol::access::{AccessError, ClusterRight};
use copycat_protocol::store::etcd::Export;
use copycat_protocol::{Consistency, Read, Refusal};
use copycat_runtime as runtime;
use copycat_server::node::Typed;
use copycat_store::Store;
use std::time::Duration;

/// The number of downloads at a time. Each keeps the records in memory that are replaced meanwhile.
pub(super) const AT_ONCE: usize = 2;
/// The time for which a further download waits.
const TURN: Duration = Duration::from_secs(600);
/// The pause before the next attempt at a server that lags.
const RETRY: Duration = Duration::from_millis(20);

impl Caller {
    /// Checks the caller's right by the leader's table, since a backup has all data.
    async fn may_export(&self, timeout: Duration) -> Result<(), Refusal> {
        self.node.refresh(timeout).await?;
        let lacks = AccessError::Cluster(ClusterRight::Admin);
        self.node
            .with_own_rights(|it| it.backup().then_some(()).ok_or(lacks))
            .map_err(Refusal::Access)
    }

    /// Returns a state with all acknowledged writes, and the permit to hold it.
    pub(super) async fn freeze(
        &self,
        timeout: Duration,
    ) -> Result<(Export, Box<dyn Send>), Refusal> {
        self.may_export(timeout).await?;
        if self.node.status().member_type == Some(MemberType::Reserve) {
            return Err(Refusal::Stateless);
        }
        let late = |_| Refusal::Timeout { maybe_applied: false };
        let permit = runtime::timeout(TURN, self.all.exports.acquire_arc()).await.map_err(late)?;
        // The wait may have been long.
        self.may_export(timeout).await?;
        let own = Typed::<Store>::new(self.node.own().await);
        let status =
            copycat_protocol::store::Query::Etcd(copycat_protocol::store::etcd::Query::Status);
        let read = Read { consistency: Consistency::Linearizable, index: 0, timeout };
        let index = own.read(&status, read).await?.index;
        let attempts = async {
            loop {
                let read = Read { consistency: Consistency::Sequential, index, timeout };
                let take = |it: &Executor<Store>| Store::export_etcd(it);
                match own.inspect(read, take).await {
                    Some(list) => return list,
                    None => runtime::sleep(RETRY).await,
                }
            }
        };
        let list = runtime::timeout(timeout, attempts).await.map_err(late)?;
        Ok((runtime::compute(list).await, Box::new(permit)))
    }
}
