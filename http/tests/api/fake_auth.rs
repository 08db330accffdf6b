//! The roles and tokens of the fake backend, which takes every caller for an administrator.
//! `tests/cluster/auth` checks the rights.

use crate::fake::{Fake, server};
use async_trait::async_trait;
use copycat_http::{Auth, Backend, Refusal, Reply};
use copycat_protocol::access::{Access, AccessChange, Bearer, ClusterRight, Hash, MEMBER, TokenId};
use copycat_protocol::audit::Record;
use std::sync::Arc;
use std::time::Duration;

#[async_trait]
impl Auth for Fake {
    async fn admit_to_backup(&self, secret: Option<&str>) -> (Option<Bearer>, Result<(), Refusal>) {
        self.admit(secret, ClusterRight::Admin).await
    }

    fn acting_once(&self, token: &Bearer) -> Result<Arc<dyn Backend>, Refusal> {
        self.acting(token)
    }

    fn is_open(&self) -> bool {
        true
    }

    async fn admit(
        &self,
        _: Option<&str>,
        _: ClusterRight,
    ) -> (Option<Bearer>, Result<(), Refusal>) {
        (None, Ok(()))
    }

    fn acting(&self, _: &Bearer) -> Result<Arc<dyn Backend>, Refusal> {
        unreachable!("no caller has a token")
    }

    fn table(&self) -> (Arc<Access>, u64) {
        (self.access.lock().expect("no panic").clone(), 0)
    }

    async fn straggler(&self, _: u64, _: Duration) -> Option<(u64, String)> {
        None
    }

    async fn change(&self, change: AccessChange, timeout: Duration) -> Result<Reply<()>, Refusal> {
        self.note_command(("change", &change, &timeout))?;
        assert!(change.is_valid(), "{change:?}");
        let mut access = self.access.lock().expect("no panic");
        let index = access.index() + 1;
        *access = access.changed(change, MEMBER, (index, 0)).map_err(Refusal::Access)?.into();
        Ok(Reply { index, term: 1, event_index: None, output: (), consistency: None, served_by: 1 })
    }

    fn new_secret(&self) -> Result<(String, Hash), Refusal> {
        Ok(("ct_0".into(), [0; 32]))
    }

    fn public_keys(&self, set: &serde_json::Value) -> Result<Vec<String>, String> {
        Ok(vec![set.to_string()])
    }

    async fn fetch_keys(&self, _: &str) {}

    fn failure_of_issuer(&self, _: &str) -> Option<String> {
        None
    }

    fn own_uses(&self) -> Vec<(TokenId, u64)> {
        Vec::new()
    }

    async fn uses(&self) -> std::collections::BTreeMap<TokenId, u64> {
        Default::default()
    }

    fn is_audited(&self) -> bool {
        false
    }

    fn audit(&self, _: &Record) {}
}

#[test]
fn roles_and_tokens_are_checked_and_read_back() {
    let server = server();
    let call = |method, path: &str, body: &str| {
        server.call(method, &format!("/v1/auth{path}"), &[], body.as_bytes())
    };
    assert_eq!(call("GET", "/self", "").json()["enabled"], false);
    call("PUT", "/roles/a", "{}").problem(409, "auth_conflict");
    call("POST", "", r#"{"enabled":true}"#);
    let role = r#"{"rules":[{"prefix":"/w==","prefix_encoding":"base64","keys":"read"}]}"#;
    let role = call("PUT", "/roles/a", role).json();
    assert_eq!(call("PUT", "/roles/a", &role.to_string()).json(), role);
    assert_eq!(call("GET", "/roles", "").json()["roles"][0], role);
    for (body, field) in [
        (r#"{"rules":[{"keys":"write"}]}"#, "rules[0].prefix"),
        (r#"{"rules":[{"prefix":""}]}"#, "rules[0]"),
        (r#"{"rules":[{"prefix":"","keys":"none"},{"prefix":"","keys":"read"}]}"#, "rules[1]"),
        (r#"{"rules":[{"prefix":"app/secret/*","keys":"none"}]}"#, "rules[0]"),
        (r#"{"rules":[{"prefix":"app/*/secret","locks":"none"}]}"#, "rules[0]"),
        (r#"{"rules":[{"prefix":"YS8q","prefix_encoding":"base64","keys":"none"}]}"#, "rules[0]"),
        (r#"{"rules":[{"prefix":" app/secret/","keys":"none"}]}"#, "rules[0]"),
        (r#"{"rules":[{"prefix":"app/secret/\u00a0","keys":"none"}]}"#, "rules[0]"),
        (r#"{"rules":[{"prefix":"app/secret/\u200b","keys":"none"}]}"#, "rules[0]"),
        (r#"{"cluster":"write"}"#, "cluster"),
        (r#"{"name":"b"}"#, "name"),
    ] {
        assert_eq!(call("PUT", "/roles/a", body).json()["field"], field, "{body}");
    }
    let spaced = r#"{"rules":[{"prefix":"my app/","keys":"read"}]}"#;
    assert_eq!(call("PUT", "/roles/a", spaced).status, 200);
    call("PUT", "/roles/a%20b", "{}").problem(400, "bad_request");
    call("POST", "/tokens", r#"{"name":"t","roles":["b"]}"#).problem(404, "role_not_found");
    call("POST", "/tokens", r#"{"name":"t","roles":[],"ttl":"0s"}"#).problem(400, "bad_duration");
    call("POST", "/tokens", r#"{"name":"t","roles":["a"],"ttl":"1d"}"#);
    assert_eq!(call("GET", "/tokens", "").json()["tokens"][1]["expires_in_ms"], 86_400_000);
}
