//! S3 servers that fail, played by a script.

use super::kit::{LARGE, SECRET, assert_fails, backup, name, open};
use crate::harness::{PATIENCE, beside, wait_for};
use copycat::backup::archive::Archive;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::time::Duration;

fn client(silence: Duration) -> (TcpListener, Archive) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    listener.set_nonblocking(true).unwrap();
    let endpoint = format!("http://{}", listener.local_addr().unwrap());
    let variables = [
        ("AWS_ENDPOINT_URL", &*endpoint),
        ("AWS_ACCESS_KEY_ID", "tester"),
        ("AWS_SECRET_ACCESS_KEY", SECRET),
        ("AWS_SESSION_TOKEN", "s3cret-token"),
    ];
    (listener, open("s3://vault", &variables, silence).unwrap())
}

/// Reads a request, and returns its first line.
fn receive(socket: &TcpStream) -> String {
    socket.set_nonblocking(false).unwrap();
    let mut from = BufReader::new(socket);
    let lines = from.by_ref().lines().map(Result::unwrap);
    let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
    let length = head.iter().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
    io::copy(&mut from.take(length.unwrap_or(0)), &mut io::sink()).unwrap();
    head[0].clone()
}

/// Runs a call. Each step has words of the expected request, and the response's status and body.
fn play<T>(steps: &[(&str, u16, &str)], call: impl FnOnce(Archive) -> T) -> T {
    let (listener, archive) = client(PATIENCE);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            for (words, status, body) in steps {
                let (mut socket, _) = wait_for(words, || listener.accept().ok());
                let line = receive(&socket);
                assert!(words.split(' ').all(|word| line.contains(word)), "{words}: {line}");
                let body = body.replace("{request}", &line.replace('&', "&amp;"));
                let head = format!("connection: close\r\ncontent-length: {}", body.len());
                let response =
                    format!("HTTP/1.1 {status} X\r\netag: \"e\"\r\n{head}\r\n\r\n{body}");
                socket.write_all(response.as_bytes()).unwrap();
            }
        });
        call(archive)
    })
}

#[test]
fn failed_upload_is_retried_and_then_aborted() {
    let _turn = beside();
    let begun =
        "<InitiateMultipartUploadResult><UploadId>u</UploadId></InitiateMultipartUploadResult>";
    let error = "<Error><Code>InternalError</Code><Message>{request}</Message></Error>";
    let steps = [
        ("POST uploads X-Amz-Security-Token=s3cret-token", 200, begun),
        ("PUT partNumber=1", 200, ""),
        ("PUT partNumber=2", 503, ""),
        ("PUT partNumber=2", 200, ""),
        ("POST uploadId=u", 500, error),
        ("POST uploadId=u", 200, error),
        ("POST uploadId=u", 200, error),
        ("DELETE uploadId=u", 204, ""),
    ];
    let bytes = backup(1, LARGE);
    assert_fails(play(&steps, |it| it.save(name(1, 1, 1), &mut &*bytes)), "InternalError");
}

#[test]
fn object_that_reads_back_wrong_is_deleted() {
    let steps = [("PUT", 200, ""), ("GET", 200, "other bytes"), ("DELETE -1.backup", 204, "")];
    let saved = play(&steps, |it| it.save(name(1, 1, 1), &mut &*backup(1, 10)));
    assert_fails(saved, "verification failed");
}

#[test]
fn only_superseded_uploads_are_aborted() {
    let uploads = [(name(1, 9, 1), "later"), (name(0, 1, 1), "foreign"), (name(1, 1, 1), "stale")]
        .map(|(key, id)| format!("<Upload><Key>{key}</Key><UploadId>{id}</UploadId></Upload>"))
        .concat();
    let page = format!("<ListMultipartUploadsResult>{uploads}</ListMultipartUploadsResult>");
    let steps = [
        ("GET list-type=2", 200, "<ListBucketResult/>"),
        ("GET uploads", 200, &page),
        ("DELETE uploadId=stale", 204, ""),
    ];
    assert_eq!(play(&steps, |it| it.prune(name(1, 5, 1), 1)).unwrap(), 0);
}

#[test]
fn silent_or_foreign_server_is_an_error() {
    let (_listener, archive) = client(Duration::from_millis(50));
    assert_fails(archive.list(), "timed out");
    assert_fails(play(&[("GET", 200, "<html>{request}</html>")], |it| it.list()), "an S3 server");
    assert_fails(play(&[("GET", 301, "{request}")], |it| it.list()), "check AWS_REGION");
}
