//! Votes that pass through a server: vote requests of a leadership transfer, its replies to
//! candidates, and the replies that it gets.

use crate::engine::{Message, ServerId};

/// A vote, a pre-vote, or a request for votes because of a leadership transfer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Ballot {
    /// The name of the event in the feed.
    pub(crate) kind: &'static str,
    pub(crate) term: u64,
    pub(crate) candidate: ServerId,
    /// The voter, or `None` for a transfer, which counts as one event however many voters are
    /// asked.
    pub(crate) voter: Option<ServerId>,
}

impl Ballot {
    /// Returns the ballot in a message, if there is one.
    pub(crate) fn of(message: &Message, from: ServerId, to: ServerId) -> Option<Self> {
        if let Message::Vote { term, transfer: true, .. } = *message {
            return Some(Self { kind: "transfer", term, candidate: from, voter: None });
        }
        let (kind, term) = match *message {
            Message::VoteReply { term, granted: true } => ("vote_granted", term),
            Message::VoteReply { term, granted: false } => ("vote_refused", term),
            Message::PreVoteReply { term, granted: true } => ("poll_granted", term),
            Message::PreVoteReply { term, granted: false } => ("poll_refused", term),
            _ => return None,
        };
        Some(Self { kind, term, candidate: to, voter: Some(from) })
    }
}

#[cfg(test)]
mod tests {
    use super::Ballot;
    use crate::engine::Message;

    #[test]
    fn transfer_is_one_ballot_for_all_voters() {
        let vote = |transfer| Message::Vote { term: 7, last_index: 5, last_term: 6, transfer };
        let expected = Some(Ballot { kind: "transfer", term: 7, candidate: 2, voter: None });
        assert_eq!(Ballot::of(&vote(true), 2, 1), expected);
        assert_eq!(Ballot::of(&vote(true), 2, 3), expected);
        assert_eq!(Ballot::of(&vote(false), 2, 3), None, "an election is told by its votes");
    }

    #[test]
    fn vote_reply_names_candidate_and_voter() {
        let granted = Ballot { kind: "vote_granted", term: 7, candidate: 1, voter: Some(2) };
        assert_eq!(Ballot::of(&Message::VoteReply { term: 7, granted: true }, 2, 1), Some(granted));
    }
}
