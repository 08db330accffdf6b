//! JSON merge patches (RFC 7396).

use serde_json::{Map, Value, json};

/// Returns the JSON merge patch (RFC 7396) from `old` to `new`, or `None` if they are equal.
pub(crate) fn patch(old: &Value, new: &Value) -> Option<Value> {
    let (Value::Object(before), Value::Object(after)) = (old, new) else {
        return (old != new).then(|| new.clone());
    };
    let mut changed = Map::new();
    for name in before.keys().filter(|name| !after.contains_key(*name)) {
        changed.insert(name.clone(), Value::Null);
    }
    for (name, value) in after {
        let change = before.get(name).map_or_else(|| Some(value.clone()), |old| patch(old, value));
        changed.extend(change.map(|change| (name.clone(), change)));
    }
    (!changed.is_empty()).then(|| changed.into())
}

/// Applies a merge patch (RFC 7396, section 2).
pub(crate) fn apply(target: &mut Value, patch: &Value) {
    let Value::Object(patch) = patch else { return *target = patch.clone() };
    if !target.is_object() {
        *target = json!({});
    }
    let Value::Object(target) = target else { return };
    for (name, value) in patch {
        match value {
            Value::Null => drop(target.remove(name)),
            _ => apply(target.entry(name).or_insert(Value::Null), value),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn merge_patch_contains_only_changes() {
        let old = json!({"a": 1, "b": {"c": [1, 2], "d": "x"}, "gone": 5, "e": {}});
        let new = json!({"a": 1, "b": {"c": [1, 3], "d": "x"}, "e": {"f": true}});
        let found = patch(&old, &new).expect("they differ");
        assert_eq!(found, json!({"b": {"c": [1, 3]}, "gone": null, "e": {"f": true}}));
        let mut patched = old.clone();
        apply(&mut patched, &found);
        assert_eq!(patched, new);
        assert_eq!(patch(&new, &new), None);
    }
}
