//! The cost of further members.

use super::{Strain, medians};
use crate::client::KEYS;
use crate::load::Sample;
use std::io;

/// The numbers of voters and of passive members. Only Copycat is measured with the last.
const SHAPES: [[usize; 2]; 3] = [[3, 0], [5, 0], [3, 5]];

impl Strain {
    pub(super) async fn members(&self) -> io::Result<String> {
        let mut text = format!(
            "Puts of 64 clients at the leader. Medians of {} interleaved rounds, each on a new \
             cluster.\n\n| system | voters | passive | puts/s | CPU µs a put | the leader's | \
             against three |\n|---|{}\n",
            self.rounds,
            "---:|".repeat(6)
        );
        for target in self.targets() {
            let shapes = &SHAPES[..if target.is_copycat() { 3 } else { 2 }];
            let mut all = vec![Vec::new(); shapes.len()];
            for _ in 0..self.rounds {
                let mut of_three = None;
                for (&shape, rounds) in shapes.iter().zip(&mut all) {
                    let mut cluster = self.shaped(target, shape, KEYS).await?;
                    cluster.asks_leader = true;
                    let Sample { rate, cpu, leader_cpu, .. } =
                        self.puts(target, &cluster, 64).await?;
                    let ratio = leader_cpu / *of_three.get_or_insert(leader_cpu);
                    rounds.push([rate, cpu, leader_cpu, ratio]);
                }
            }
            for ([voters, passive], rounds) in shapes.iter().zip(&all) {
                let (name, [rate, cpu, leader, ratio]) = (target.name(), medians(rounds));
                text += &format!(
                    "| {name} | {voters} | {passive} | {rate:.0} | {cpu:.0} | {leader:.0} | \
                     {ratio:.2} |\n"
                );
            }
        }
        Ok(text)
    }
}
