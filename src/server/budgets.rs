//! The memory budgets of the ports for peers and native clients.

use copycat_runtime::budget::Budget;

/// The default size of each budget of a server in bytes.
pub(crate) const BYTES: usize = 64 * 1024 * 1024;
/// The number of bytes that are allocated for a member's frame before they arrive. A buffer that
/// grows is copied each time.
const TRUSTED: usize = 2 * 1024 * 1024;

/// The budgets of the ports for peers and native clients. They are separate, so that neither
/// clients nor strangers can hold up the members.
#[derive(Debug)]
pub(crate) struct Budgets {
    /// The frames of members that are arriving or wait for the driver.
    pub(crate) members: Budget,
    /// Those of other servers.
    pub(crate) strangers: Budget,
    /// The requests of clients, until they are answered.
    pub(crate) requests: Budget,
    /// The replies and events that clients have not accepted yet.
    pub(crate) replies: Budget,
    /// The estimated sizes of the replies to queries in progress. Many can arrive at once.
    pub(crate) expected: Budget,
}

impl Default for Budgets {
    fn default() -> Self {
        let [strangers, requests, replies, expected] = [BYTES; 4].map(Budget::new);
        let members = Budget::new(BYTES).trusting(TRUSTED);
        Self { members, strangers, requests, replies, expected }
    }
}

impl Budgets {
    /// Sets the sizes of the budgets of clients.
    pub(crate) fn limit_clients(&self, bytes_in: usize, bytes_out: usize) {
        self.requests.set_limit(bytes_in);
        self.replies.set_limit(bytes_out);
        self.expected.set_limit(bytes_out);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_members_are_trusted_with_a_length() {
        let Budgets { members, strangers, requests, .. } = Budgets::default();
        assert_eq!([members, strangers, requests].map(|it| it.share().trusted()), [2 << 20, 0, 0]);
    }
}
