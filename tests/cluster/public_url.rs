//! A server that a proxy offers below a path. `tests/system/proxies` has real proxies.

use crate::harness::ChangingCluster;
use crate::harness::{ask, beside, get, json};

#[test]
fn server_answers_below_its_public_path_and_at_the_root() {
    let _turn = beside();
    let shape = ChangingCluster::start(1, &["--public-url", "https://example.test/a/b/"]);
    let at = shape.http(1);
    for (root, key) in [("", "x"), ("/a/b", "y")] {
        let put = |from| ask(at, "PUT", &format!("{root}/v1/kv/{key}"), &[("Origin", from)], b"1");
        assert_eq!(put("https://evil.test").status, 403);
        let created = put("https://example.test");
        assert_eq!(created.header("location"), Some(&*format!("/a/b/v1/kv/{key}")));
    }
    let page = get(at, "/v1/kv?prefix=&limit=1");
    let next = page.header("link").unwrap().split(['<', '>']).nth(1).unwrap();
    assert!(next.starts_with("/a/b/v1/kv?"), "{next}");
    assert_eq!(json(&get(at, next))["items"][0]["key"], "y");
    assert_eq!(get(at, "/a/b").header("location"), Some("/a/b/"));
    assert_eq!(get(at, "/a/bv1/kv/x").status, 404);
    assert_eq!(json(&get(at, "/a/b/openapi.json"))["servers"][0]["url"], "/a/b");
    assert!(get(at, "http://example.test/a/b/").text().contains("https://example.test/a/b/v1/kv"));
    assert_eq!(get(at, "http://evil.test/a/b/v1/kv/x").status, 403);
}
