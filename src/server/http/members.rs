//! Changes of the cluster's members, settings and leader.

use super::{ServerBackend, views};
use crate::engine::machine::Outcome;
use crate::engine::{Change, Configuration, ConfigurationError, NamedSettings, ServerId, decode};
use crate::requests::Request;
use copycat_http::{ClusterView, Refusal, Reply, SettingsView};
use std::time::Duration;

impl ServerBackend {
    pub(super) async fn set(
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
        let reply = self.port.administer(Request::Change(change), timeout).await?;
        let Outcome::Output(bytes) = &reply.output else { return Err(Refusal::Internal) };
        let configuration = decode::<Configuration>(bytes).map_err(|_| Refusal::Internal)?;
        let settings = configuration.settings.ok_or(Refusal::Internal)?;
        Ok(reply.with(views::settings(&settings, configuration.index)))
    }

    pub(super) async fn change(
        &self,
        change: Change,
        timeout: Duration,
    ) -> Result<Reply<ClusterView>, Refusal> {
        let reply = self.port.administer(Request::Change(change), timeout).await?;
        let Outcome::Output(bytes) = &reply.output else { return Err(Refusal::Internal) };
        let configuration = decode::<Configuration>(bytes).map_err(|_| Refusal::Internal)?;
        // This server may not know the new configuration yet, so the one in the reply is used.
        let view = views::cluster_of(&self.port.view(), &configuration);
        Ok(reply.with(view))
    }

    pub(super) async fn hand_over(
        &self,
        member: u64,
        timeout: Duration,
    ) -> Result<Reply<u64>, Refusal> {
        let reply = self.port.administer(Request::Transfer(member), timeout).await?;
        let Outcome::Output(bytes) = &reply.output else { return Err(Refusal::Internal) };
        let leader = decode::<ServerId>(bytes).map_err(|_| Refusal::Internal)?;
        Ok(reply.with(leader))
    }
}
