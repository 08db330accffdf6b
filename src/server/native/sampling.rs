//! The counting of native requests for `top`.

use crate::node::Node;
use copycat_client::wire::Request;
use copycat_protocol::access::{Bearer, Need, Right};
use copycat_protocol::audit::Subjects;
use copycat_protocol::ranges::KeyRange;

pub(super) fn count(node: &Node, token: Option<&Bearer>, address: &str, request: &Request) {
    let samples = &node.monitor().meter.samples;
    let is_write = !matches!(request, Request::Query { .. });
    samples.count_caller(token, &address, is_write);
    let (Request::Command { operation, .. } | Request::Query { operation, .. }) = request else {
        return;
    };
    samples.count_keys(|need| {
        let mut subjects = Subjects::default();
        let right = if is_write { Right::Write } else { Right::Read };
        match is_write {
            true => node.machine().add_subjects(operation, &mut subjects),
            false => node.machine().add_query_subjects(operation, &mut subjects),
        }
        for (kind, name) in subjects.named {
            match kind {
                "key" => need(Need::Key(&name, right)),
                "lock" => need(Need::Lock(&name, right)),
                "read" => need(Need::Key(&name, Right::Read)),
                "prefix" => need(Need::Range(&KeyRange::of_prefix(name), right)),
                _ => {}
            }
        }
    });
}
