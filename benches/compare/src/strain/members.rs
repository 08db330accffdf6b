//! The cost of further members.

use super::{Strain, medians};
use crate::client::KEYS;
use std::io;

impl Strain {
    pub(super) async fn members(&self) -> io::Result<String> {
        let mut text = format!(
            "Puts of 64 clients at the leader. Medians of {} rounds; one cluster runs at a \
             time.\n\n| system | voters | passive | puts/s | CPU µs a put | the leader's | \
             against three |\n|---|{}\n",
            self.rounds,
            "---:|".repeat(6)
        );
        for target in self.targets() {
            let mut of_three = None;
            for shape @ [voters, passive] in [[3, 0], [5, 0], [3, 5]] {
                if passive > 0 && !target.is_copycat() {
                    continue;
                }
                let mut cluster = self.shaped(target, shape, KEYS).await?;
                cluster.asks_leader = true;
                let mut rounds = Vec::new();
                for _ in 0..self.rounds {
                    let sample = self.puts(target, &cluster, 64).await?;
                    rounds.push([sample.rate, sample.cpu, sample.leader_cpu]);
                }
                let [rate, cpu, leader] = medians(&rounds);
                let (name, ratio) = (target.name(), leader / *of_three.get_or_insert(leader));
                text += &format!(
                    "| {name} | {voters} | {passive} | {rate:.0} | {cpu:.0} | {leader:.0} | \
                     {ratio:.2} |\n"
                );
            }
        }
        Ok(text)
    }
}
