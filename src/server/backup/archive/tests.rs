use super::medium::Verify;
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
    fn write(&self, _: Name, _: &mut dyn Read, _: Verify<'_>) -> io::Result<u64> {
        Err(self.0.into())
    }

    fn read(&self, _: &str) -> io::Result<Box<dyn Read>> {
        Ok(Box::new(Self(self.0)))
    }

    fn list(&self) -> io::Result<Listing> {
        Ok([1, 2, 3].map(|index| (name(index), Stamp { bytes: 1, version: String::new() })).into())
    }

    fn delete(&self, name: Name) -> io::Result<()> {
        panic!("{name} was deleted");
    }

    fn sweep(&self, _: Name) -> io::Result<()> {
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
