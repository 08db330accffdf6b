//! Stored rules that match nothing. New ones are refused, but older releases accepted them.

use super::Finding;
use crate::cli::http::client::{Call, Client};
use copycat_protocol::access::check_literal;
use serde_json::Value;

fn judge(all: &Value) -> Vec<Finding> {
    let mut found = Vec::new();
    for role in all["roles"].as_array().into_iter().flatten() {
        let rules = role["rules"].as_array().into_iter().flatten();
        let texts = rules.filter(|rule| rule["prefix_encoding"].is_null());
        for why in texts.filter_map(|it| check_literal(it["prefix"].as_str()?.as_bytes()).err()) {
            let text = format!("a rule of the role {} has no effect: {why}", role["name"]);
            found.push(Finding::fault("roles", text, "put the role again: copycat auth role put"));
        }
    }
    found
}

/// Returns nothing if the caller may not read the roles.
pub(super) fn findings(client: &Client) -> Vec<Finding> {
    let roles = client.call(&Call::new("GET", "/v1/auth/roles"));
    roles.and_then(|it| it.expect(&[200])?.json()).map_or(Vec::new(), |all| judge(&all))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn stored_rule_with_a_star_is_a_fault() {
        let rules = [json!({ "prefix": "app/" }), json!({ "prefix": "app/secret/*" })];
        let found = judge(&json!({ "roles": [{ "name": "web", "rules": rules }] }));
        assert!(matches!(&found[..], [one] if one.text.contains(r#""web" has no effect: * is"#)));
    }
}
