//! The use of the fullest disk.

use super::Finding;
use crate::cli::commands::cluster::disks;
use crate::cli::http::client::Client;
use copycat_api::disks::DiskUsage;

pub(super) fn finding(client: &Client) -> Finding {
    let all = disks::read(client);
    let Some((it, text)) = DiskUsage::fullest(&all).zip(disks::summary(&all)) else {
        return Finding::skipped("space", "this server does not report it");
    };
    let used = it.keys_bytes + it.history_bytes + it.log_bytes;
    match it.full || it.free_bytes < used / 4 {
        true => Finding::advice("space", text, it.remedy.clone()),
        false => Finding::ok("space", text),
    }
}
