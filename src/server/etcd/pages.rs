//! The latest pages of events. All streams that a change wakes ask for the same page, and would
//! otherwise contend for the driver.
//!
//! Only callers with the same token share a page, so the store has checked their rights to it.

use super::backend::EtcdBackend;
use crate::engine::MemberType;
use copycat_extension::etcd::{self, KeyValue, Query, Response};
use copycat_protocol::access::{ANONYMOUS, Right, TokenId};
use copycat_protocol::{Consistency, Read, Reply};
use std::collections::VecDeque;
use std::sync::{PoisonError, RwLock};

/// The number of pages that are kept.
const PAGES: usize = 16;
/// The size in bytes above which a page is not kept.
const PAGE_BYTES: usize = 64 * 1024;

pub(super) struct Page {
    token: TokenId,
    query: Query,
    reply: Reply<etcd::Reply>,
}

/// The newest page comes first.
pub(super) type Pages = RwLock<VecDeque<Page>>;

impl EtcdBackend {
    fn token_id(&self) -> TokenId {
        self.token.as_ref().map_or(ANONYMOUS, |token| token.id)
    }

    /// Returns the reply that this token has got to the same query of the current state.
    pub(super) fn shared_page(&self, query: &Query, read: Read) -> Option<Reply<etcd::Reply>> {
        let (Query::Events { keys, .. }, Consistency::Sequential) = (query, read.consistency)
        else {
            return None;
        };
        let applied = self.views.read(|view, _| {
            let has_state = view.status.member_type != Some(MemberType::Reserve);
            (has_state && view.status.ready && !view.status.is_disputed)
                .then_some(view.status.applied)
        })?;
        // The token may have ended, or lost its right in a state that this server lacks.
        let (token, (access, time)) = (self.token_id(), self.port.gate.table());
        access.rights(token, time).ok()?.check_range(&keys.range(), Right::Read).ok()?;
        let pages = self.server.pages.read().unwrap_or_else(PoisonError::into_inner);
        let page = pages.iter().find(|page| page.token == token && page.query == *query)?;
        (page.reply.index >= applied.max(read.index)).then(|| page.reply.clone())
    }

    /// Keeps a reply if it is a small page with events.
    pub(super) fn share_page(&self, query: &Query, reply: &Reply<etcd::Reply>) {
        let Ok(Response::Events { events, .. }) = &reply.output.result else { return };
        let kvs = events.iter().flat_map(|event| event.prev_kv.iter().chain([&event.kv]));
        let bytes: usize =
            kvs.map(|kv| size_of::<KeyValue>() + kv.key.len() + kv.value.len()).sum();
        if (1..=PAGE_BYTES).contains(&bytes) {
            let page = Page { token: self.token_id(), query: query.clone(), reply: reply.clone() };
            let mut pages = self.server.pages.write().unwrap_or_else(PoisonError::into_inner);
            pages.truncate(PAGES - 1);
            pages.push_front(page);
        }
    }
}
