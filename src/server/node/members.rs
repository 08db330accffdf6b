//! Changes of the cluster's members, settings and leader.

use super::{Node, status};
use crate::engine::machine::Outcome;
use crate::engine::{Change, Configuration, ConfigurationError, NamedSettings, ServerId, decode};
use crate::requests::Request;
use copycat_api::cluster::{ClusterView, SettingsView};
use copycat_protocol::layout::Layout;
use copycat_protocol::{Refusal, Reply};
use std::time::Duration;

impl Node {
    /// Changes settings of the cluster, based on the configuration with the given index. Returns
    /// all resulting settings.
    pub async fn change_settings(
        &self,
        named: NamedSettings,
        configuration: u64,
        timeout: Duration,
    ) -> Result<Reply<SettingsView>, Refusal> {
        // Checked here, so that it is reported even without a leader.
        if let Some(setting) = named.out_of_range() {
            return Err(Refusal::Configuration(ConfigurationError::OutOfRange(setting)));
        }
        let change = Change::Settings { named, configuration };
        let reply = self.administer(Request::Change(change), timeout).await?;
        let Outcome::Output(bytes) = &reply.output else { return Err(Refusal::Internal) };
        let configuration = decode::<Configuration>(bytes).map_err(|_| Refusal::Internal)?;
        let settings = configuration.settings.ok_or(Refusal::Internal)?;
        Ok(reply.with(status::settings(&settings, configuration.index)))
    }

    /// Changes a member's type or priority, removes a member, or sets the feature level. Returns
    /// the resulting cluster.
    pub async fn change_member(
        &self,
        change: Change,
        timeout: Duration,
    ) -> Result<Reply<ClusterView>, Refusal> {
        let reply = self.administer(Request::Change(change), timeout).await?;
        let Outcome::Output(bytes) = &reply.output else { return Err(Refusal::Internal) };
        let configuration = decode::<Configuration>(bytes).map_err(|_| Refusal::Internal)?;
        // This server may not know the new configuration yet, so the one in the reply is used.
        let view = status::cluster(&self.view(), &configuration, &Layout::default());
        Ok(reply.with(view))
    }

    /// Transfers leadership to a member. Returns the new leader.
    pub async fn transfer(&self, member: u64, timeout: Duration) -> Result<Reply<u64>, Refusal> {
        let reply = self.administer(Request::Transfer(member), timeout).await?;
        let Outcome::Output(bytes) = &reply.output else { return Err(Refusal::Internal) };
        let leader = decode::<ServerId>(bytes).map_err(|_| Refusal::Internal)?;
        Ok(reply.with(leader))
    }
}
