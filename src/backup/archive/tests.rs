use super::medium::{Files, Verify};
use super::*;

/// Three backups, of which none can be read.
struct Failing(ErrorKind);

fn name(index: u64) -> Name {
    Name { cluster: 1, index, time_ms: index }
}

impl Read for Failing {
    fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
        Err(self.0.into())
    }
}

impl Medium for Failing {
    fn write(&self, _: &str, _: &mut dyn Read, _: u64, _: Verify<'_>) -> io::Result<u64> {
        Err(self.0.into())
    }

    fn read(&self, _: &str) -> io::Result<Box<dyn Read>> {
        Ok(Box::new(Self(self.0)))
    }

    fn list(&self, _: Window<'_>) -> io::Result<Files> {
        let stamp = Stamp { bytes: 1, version: String::new() };
        Ok([1, 2, 3].map(|index| (name(index).to_string(), stamp.clone())).into())
    }

    fn delete(&self, name: &str) -> io::Result<()> {
        panic!("{name} was deleted");
    }

    fn sweep(&self, _: &str, _: &dyn Fn(&str) -> bool) -> io::Result<()> {
        Ok(())
    }
}

#[test]
fn failure_that_says_nothing_about_a_file_stops_the_pruning() {
    for kind in [ErrorKind::TimedOut, ErrorKind::OutOfMemory] {
        let unused = Location::Directory("unused".into()).open().unwrap();
        let archive = Archive { medium: Box::new(Failing(kind)), ..unused };
        assert_eq!(archive.prune(name(3), 2).unwrap_err().kind(), kind);
        assert_eq!(archive.last_good(1, &|_| ()).unwrap_err().kind(), kind);
    }
}
