//! The course of an import that the server compares, and its output.

use super::super::history::Deletion;
use super::Import;
use super::request::{Report, Request};
use super::steps::{self, Steps};
use crate::cli::http::answer::UNKNOWN;
use crate::cli::http::client::Client;
use crate::cli::output::{difference, out};
use crate::cli::{Failure, Format};
use copycat_api::history::KeyDifference;
use copycat_api::import::ImportResult;
use serde_json::Value;
use std::io::{IsTerminal, stdout};

/// The number of comparisons after which `--create` gives way to other writers.
const ROUNDS: usize = 5;

/// Removes the value that a key has now, which may be a secret that no file has.
fn hide_stored_value(difference: &mut Value) {
    if let Some(stored) = difference["from"].as_object_mut() {
        stored.retain(|field, _| field != "value" && field != "encoding");
    }
}

impl Import {
    fn print_differences(&self, report: &Report) -> Result<(), Failure> {
        let shows_values = self.values || stdout().is_terminal();
        if self.target.output == Format::Json {
            let differences = report.differences.iter().map(|difference| {
                let mut tree = difference.tree();
                if !shows_values {
                    hide_stored_value(&mut tree);
                }
                tree
            });
            let totals = report.summary().to_string();
            let all = Vec::from_iter(differences.map(|tree| tree.to_string())).join(",");
            let fields = totals.trim_end_matches('}');
            return out::line(format_args!(r#"{fields},"dry_run":true,"differences":[{all}]}}"#));
        }
        let lines = report.differences.iter().map(|difference| {
            let KeyDifference { mut from, to, .. } = difference.typed();
            if let Some(stored) = from.as_mut().filter(|_| !shows_values) {
                stored.value = None;
            }
            difference::lines(from.as_ref(), to.as_ref())
        });
        out::raw(lines.collect::<String>().as_bytes())?;
        let ImportResult { created, changed, deleted, unchanged, index, .. } = report.totals;
        out::line(format_args!(
            "to import only while the keys are as they are now: --unchanged-since {index}\n\
             would create keys: {created}, change: {changed}, delete: {deleted}, leave \
             unchanged: {unchanged}"
        ))
    }

    fn preview(&self, client: &Client, request: &Request) -> Result<(), Failure> {
        let report = request.compare(client)?;
        self.print_differences(&report)?;
        let needs_steps = || !request.fits_one_entry() && report.steps().len() > 1;
        if !self.in_steps && needs_steps() {
            let text = format!("the import would be refused: {}", steps::NEEDS_STEPS);
            return Err(Failure::new(text));
        }
        match self.exit_code && report.changes() > 0 {
            true => Err(Failure::with_code("", 4)),
            false => Ok(()),
        }
    }

    fn write_differences(
        &self,
        request: &Request,
        steps: &mut Steps<'_>,
    ) -> Result<Report, Failure> {
        // With --create, a key that another writer has made is as good as any.
        let rounds = if self.create && self.unchanged_since.is_none() { ROUNDS } else { 1 };
        for _ in 0..rounds {
            let earlier: u64 = steps.done.iter().map(|(_, keys)| keys).sum();
            let mut report = request.compare(steps.client)?;
            let all = report.steps();
            if all.len() > 1 {
                steps.check_allowed()?;
            }
            if all
                .iter()
                .try_fold(true, |is_whole, it| Ok::<_, Failure>(is_whole && steps.send(it)?))?
            {
                report.totals.created += earlier;
                report.totals.unchanged = report.totals.unchanged.saturating_sub(earlier);
                report.totals.index =
                    steps.done.last().map_or(report.totals.index, |(index, _)| *index);
                return Ok(report);
            }
        }
        Err(Failure::with_code("a key has changed after it was compared, and stays as it is", 4))
    }

    pub(super) fn deploy(
        &self,
        client: &Client,
        prefix: Vec<u8>,
        request: &Request,
    ) -> Result<(), Failure> {
        if self.dry_run {
            return self.preview(client, request);
        }
        let fence = self.fence.parameters();
        let done = Vec::new();
        let mut steps = Steps { client, fence, are_allowed: self.in_steps, done };
        let result = match request.apply(client)? {
            Some(it) => {
                steps.done.extend((it.changes() > 0).then(|| (it.totals.index, it.changes())));
                Ok(it)
            }
            None => self.write_differences(request, &mut steps),
        };
        let done =
            Deletion { bounds: vec![("prefix", prefix)], steps: steps.done, is_in_doubt: false };
        done.print_hint(&self.target.cluster);
        let report = result.map_err(|failure| match done.steps.len() {
            0 => failure,
            steps => Failure::with_code(
                format!("{}; {steps} steps are done: import again for the rest", failure.text),
                UNKNOWN,
            ),
        })?;
        let ImportResult { created, changed, deleted, unchanged, .. } = report.totals;
        let mut result_json = report.summary();
        result_json["indexes"] = done.steps.iter().map(|(index, _)| *index).collect();
        self.target.print_done(&result_json, |_| {
            format!(
                "created keys: {created}, changed: {changed}, deleted: {deleted}, \
                 unchanged: {unchanged}"
            )
        })
    }
}
