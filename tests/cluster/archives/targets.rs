//! Saving, listing and pruning, in a directory and on a real S3 server.

use super::bucket::Bucket;
use super::kit::{Cancelled, LARGE, SECRET, assert_fails, backup, name, open};
use crate::harness::{Directory, PATIENCE, beside};
use copycat_backup::archive::{Archive, Location, Name};
use std::fs;
use std::io::Read;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

#[test]
fn names_and_locations_are_parsed_strictly() {
    let text = "copycat-000000000000000000000000000000ab-20250101T000000.007Z-42.backup";
    assert_eq!(Name::parse(text), Some(name(0xab, 42, 1_735_689_600_007)));
    for (from, to) in [("ab", "AB"), ("-42", "-042"), ("0101", "1301"), ("1T", "é"), ("up", "up~")]
    {
        assert_eq!(Name::parse(&text.replace(from, to)), None, "{to}");
    }
    for wrong in ["", "s3://", "s3:/b", "gs://b", "s3://k:s@b", "s3://b/../c", "s3://b//c"] {
        assert!(wrong.parse::<Location>().is_err(), "{wrong}");
    }
    assert_eq!("s3://b/c/".parse::<Location>().unwrap().of("d"), "s3://b/c/d");
}

/// Exercises an empty target whose files appear in `place`.
fn exercise(archive: &Archive, place: &Path) {
    // The clock runs backwards, and another server has a later backup.
    let all @ [_, _, kept, made, later, foreign] =
        [(1, 8, 90), (1, 9, 70), (1, 9, 80), (1, 10, 5), (1, 11, 1), (2, 1, 1)]
            .map(|(cluster, index, time)| name(cluster, index, time));
    fs::create_dir_all(place.join("copycat-old")).unwrap();
    let others = [format!("{}.copy", all[0]), format!("copycat-old/{}", all[0])];
    for file in &others {
        fs::write(place.join(file), "mine").unwrap();
    }
    assert_eq!(archive.list().unwrap(), []);
    for name in all {
        let bytes = backup(name.index, if name == made { LARGE } else { 100 });
        assert_eq!(archive.save(name, &mut &*bytes).unwrap(), bytes.len() as u64);
        assert!(fs::read(place.join(name.to_string())).unwrap() == bytes);
    }
    let failing = name(1, 12, 1);
    assert_fails(archive.save(failing, &mut &backup(12, 100)[..150]), "ends too early");
    assert_fails(archive.save(failing, &mut &*backup(13, 100)), "has index 13");
    assert_fails(
        archive.save(failing, &mut vec![0; LARGE].as_slice().chain(Cancelled)),
        "cancelled",
    );
    assert_eq!(fs::read_dir(place).unwrap().count(), all.len() + others.len());

    assert_eq!(archive.list().unwrap(), all);
    assert_eq!(archive.prune(made, 2).unwrap(), 2);
    assert_eq!(archive.list().unwrap(), [kept, made, later, foreign]);
    assert_eq!(archive.prune(made, 0).unwrap(), 1);
    assert_eq!(archive.list().unwrap(), [made, later, foreign]);
    assert!(others.iter().all(|file| place.join(file).exists()));
}

#[test]
fn directory_keeps_verified_backups_and_loses_only_superseded_ones() {
    let _turn = beside();
    let files = Directory::new();
    let place = files.join("new/backups");
    let archive = Location::Directory(place.clone()).open().unwrap();
    assert_eq!(archive.list().unwrap(), []);
    archive.save(name(1, 1, 1), &mut &*backup(1, 1)).unwrap();
    fs::remove_dir_all(&place).unwrap();
    exercise(&archive, &place);
    let made = archive.list().unwrap()[0];
    assert_eq!(place.join(made.to_string()).metadata().unwrap().permissions().mode() & 0o77, 0);
    let parts = [name(1, 3, 99), name(1, 20, 1), name(0, 3, 1)]
        .map(|name| place.join(format!("{name}.part")));
    for part in &parts {
        fs::write(part, "").unwrap();
    }
    archive.prune(made, 5).unwrap();
    assert_eq!(parts.map(|part| part.exists()), [false, true, true]);
}

#[test]
fn bucket_works_like_a_directory_with_the_right_keys_and_ca() {
    let _turn = beside();
    let Some(bucket) = Bucket::start() else { return };
    // A page has at most 1,000 keys.
    let many: Vec<_> = (1..=1005).map(|index| name(1, index, 1)).collect();
    fs::create_dir(bucket.path("many")).unwrap();
    for name in &many {
        fs::write(bucket.path(&format!("many/{name}")), "").unwrap();
    }
    let with = |url: &str, more: &[(&str, &str)]| {
        open(url, &[&bucket.variables(), more].concat(), PATIENCE)
    };
    exercise(&with("s3://vault/a b/ü+&=", &[]).unwrap(), &bucket.path("a b/ü+&="));

    let save = |url: &str, more: &[(&str, &str)]| {
        with(url, more)?.save(name(1, 1, 1), &mut &*backup(1, 1 << 20))
    };
    assert_fails(save("s3://missing", &[]), "create the bucket");
    assert_fails(save("s3://vault", &[("AWS_SECRET_ACCESS_KEY", "s3cret")]), "check the keys");
    assert_fails(save("s3://vault", &[("AWS_SECRET_ACCESS_KEY", "")]), "only one of");
    assert_fails(save("s3://vault", &[("AWS_CA_BUNDLE", "")]), "AWS_CA_BUNDLE");
    for wrong in ["127.0.0.1", "https://tester:s3cret@127.0.0.1"] {
        assert_fails(with("s3://vault", &[("AWS_ENDPOINT_URL_S3", wrong)]), "not of the form");
    }

    let file = bucket.path("credentials");
    let from_file = [
        ("AWS_ACCESS_KEY_ID", ""),
        ("AWS_SECRET_ACCESS_KEY", ""),
        ("AWS_PROFILE", "nightly"),
        ("AWS_SHARED_CREDENTIALS_FILE", file.to_str().unwrap()),
    ];
    let other = "[default]\naws_access_key_id=other\naws_secret_access_key=s3cret\n";
    fs::write(&file, other).unwrap();
    assert_fails(save("s3://vault", &from_file), "keys in [nightly]");
    let own = format!("aws_access_key_id = tester # new\r\nAWS_SECRET_ACCESS_KEY=\"{SECRET}\"");
    fs::write(&file, format!("\u{feff}[nightly]\r\n{own}\r\n{other}")).unwrap();
    save("s3://vault", &from_file).unwrap();

    assert!(with("s3://vault/many", &[]).unwrap().list().unwrap() == many);
}
