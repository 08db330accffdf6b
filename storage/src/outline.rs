//! The terms of a log's entries.
//!
//! An index and a term identify an entry, and all entries before it (Raft paper, 5.3). So the terms
//! of a damaged log follow from those of any log that has the same term, and each entry can be
//! taken from whoever has it.

/// The terms of consecutive entries, which are at least one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outline {
    /// The first known index and the term of each run of equal terms.
    runs: Vec<(u64, u64)>,
    last: u64,
}

impl Outline {
    /// Returns the outline with these runs through an index, unless that is empty or no log's.
    #[must_use]
    pub fn new(mut runs: Vec<(u64, u64)>, last: u64) -> Option<Self> {
        runs.retain(|run| run.0 <= last);
        let rises = runs.is_sorted_by(|a, b| a.0 < b.0 && a.1 < b.1);
        (rises && runs.first().is_some_and(|run| run.0 > 0 && run.1 > 0))
            .then_some(Self { runs, last })
    }

    /// Returns the first known index and the term of each run of equal terms.
    #[must_use]
    pub fn runs(&self) -> &[(u64, u64)] {
        &self.runs
    }

    /// Returns the first index.
    #[must_use]
    pub fn first(&self) -> u64 {
        self.runs[0].0
    }

    /// Returns the term and the index of the last entry. A log with a greater end wins a vote.
    #[must_use]
    pub fn end(&self) -> (u64, u64) {
        (self.runs[self.runs.len() - 1].1, self.last)
    }

    /// Returns the term of an entry.
    #[must_use]
    pub fn term(&self, index: u64) -> Option<u64> {
        let run = self.runs[..self.runs.partition_point(|run| run.0 <= index)].last()?;
        (index <= self.last).then_some(run.1)
    }

    /// Returns the part through an index.
    #[must_use]
    pub fn through(&self, index: u64) -> Option<Self> {
        Self::new(self.runs.clone(), self.last.min(index))
    }

    /// Returns the last index through which two logs that begin at index 1 are equal.
    #[must_use]
    pub fn shared_with(&self, other: &Self) -> u64 {
        let starts = self.runs.iter().chain(&other.runs).map(|run| run.0);
        let differing = starts.filter(|&index| self.term(index) != other.term(index));
        differing.map(|index| index - 1).fold(self.last.min(other.last), u64::min)
    }

    /// Adds the entries before the first one that another log proves. Returns whether it has any.
    fn extend(&mut self, other: &Self) -> bool {
        let (first, term) = self.runs[0];
        let same = other.runs.iter().position(|run| run.1 == term && run.0 <= first);
        let Some(same) = same.filter(|_| other.first() < first) else { return false };
        self.runs.splice(..1, other.runs[..=same].iter().copied());
        true
    }

    /// Extends each outline as far as the others allow, and drops those that are part of another.
    /// The greatest end comes first.
    #[must_use]
    pub fn join(mut all: Vec<Self>) -> Vec<Self> {
        all.sort_by_key(|it| std::cmp::Reverse(it.end()));
        let mut joined: Vec<Self> = Vec::new();
        for outline in &all {
            let (term, last) = outline.end();
            if !joined.iter().any(|it| it.term(last) == Some(term)) {
                let mut outline = outline.clone();
                while all.iter().any(|other| outline.extend(other)) {}
                joined.push(outline);
            }
        }
        joined
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn outline(runs: &[(u64, u64)], last: u64) -> Outline {
        Outline::new(runs.to_vec(), last).expect("it is a log")
    }

    #[test]
    fn gap_is_closed_only_by_a_log_with_the_same_term() {
        let (early, late) = (outline(&[(1, 1), (5, 2)], 7), outline(&[(12, 4), (15, 6)], 20));
        let (bridge, fork) = (outline(&[(6, 2), (9, 4)], 10), outline(&[(6, 2), (9, 5)], 13));
        let apart = Outline::join(vec![early.clone(), late.clone(), fork.clone()]);
        let fork_whole = outline(&[(1, 1), (5, 2), (9, 5)], 13);
        assert_eq!(apart, [late.clone(), fork_whole.clone()]);
        let whole = outline(&[(1, 1), (5, 2), (9, 4), (15, 6)], 20);
        assert_eq!(
            Outline::join(vec![early, late, fork, bridge]),
            [whole.clone(), fork_whole.clone()]
        );
        assert_eq!(whole.shared_with(&fork_whole), 8);
        assert_eq!(
            whole.through(14).map(|it| (it.end(), it.shared_with(&whole))),
            Some(((4, 14), 14))
        );
    }

    #[test]
    fn runs_of_no_log_are_refused() {
        for runs in [&[][..], &[(0, 1)], &[(10, 1)], &[(1, 2), (3, 1)], &[(3, 1), (2, 2)]] {
            assert_eq!(Outline::new(runs.to_vec(), 9), None, "{runs:?}");
        }
    }
}
