//! S3 and STS servers that fail, played by a script.

use super::kit::{LARGE, SECRET, assert_fails, backup, name, open};
use crate::harness::{Directory, PATIENCE, beside, wait_for};
use copycat_backup::archive::Archive;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::time::Duration;

fn client(silence: Duration, more: &[(&str, &str)]) -> (TcpListener, Archive) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    listener.set_nonblocking(true).unwrap();
    let endpoint = format!("http://{}", listener.local_addr().unwrap());
    let variables = [
        ("AWS_ENDPOINT_URL", &*endpoint),
        ("AWS_ENDPOINT_URL_STS", &*endpoint),
        ("AWS_ACCESS_KEY_ID", "tester"),
        ("AWS_SECRET_ACCESS_KEY", SECRET),
        ("AWS_SESSION_TOKEN", "s3cret-token"),
    ];
    (listener, open("s3://vault", &[&variables, more].concat(), silence).unwrap())
}

/// Reads a request, and returns its head and the start of its body.
fn receive(socket: &TcpStream) -> String {
    socket.set_nonblocking(false).unwrap();
    let mut from = BufReader::new(socket);
    let lines = from.by_ref().lines().map(Result::unwrap);
    let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
    let length = head.iter().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
    let mut body = Vec::new();
    from.take(length.unwrap_or(0)).read_to_end(&mut body).unwrap();
    format!("{} {}", head.join(" "), body[..body.len().min(500)].escape_ascii())
}

fn play<T>(steps: &[(&str, u16, &str)], call: impl FnOnce(Archive) -> T) -> T {
    play_with(&[], steps, call)
}

/// Runs a call. Each step has words of the expected request, and the response's status and body. A
/// header may precede the body with `^`. The connection breaks at a `|`, or at once for status 0.
pub fn play_with<T>(
    variables: &[(&str, &str)],
    steps: &[(&str, u16, &str)],
    call: impl FnOnce(Archive) -> T,
) -> T {
    let (listener, archive) = client(PATIENCE, variables);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            for (words, status, body) in steps {
                let (mut socket, _) = wait_for(words, || listener.accept().ok());
                if *status == 0 {
                    continue;
                }
                let line = receive(&socket);
                assert!(words.split(' ').all(|word| line.contains(word)), "{words}: {line}");
                let (header, body) = body.split_once('^').unwrap_or(("etag: \"e\"", body));
                let body = body.replace("{request}", &line.replace('&', "&amp;").replace('<', ""));
                let (sent, lost) = body.split_once('|').unwrap_or((&body, ""));
                let length = sent.len() + lost.len();
                let head = format!("{header}\r\nconnection: close\r\ncontent-length: {length}");
                let response = format!("HTTP/1.1 {status} X\r\n{head}\r\n\r\n{sent}");
                socket.write_all(response.as_bytes()).unwrap();
            }
        });
        call(archive)
    })
}

pub fn download(archive: &Archive) -> io::Result<String> {
    io::read_to_string(archive.read("file")?)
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
        ("PUT partNumber=2", 0, ""),
        ("PUT partNumber=2", 400, "<Error><Code>IncompleteBody</Code></Error>"),
        ("PUT partNumber=2", 503, ""),
        ("PUT partNumber=2", 200, ""),
        ("POST uploadId=u", 500, error),
        ("POST uploadId=u", 200, error),
        ("POST uploadId=u", 403, error),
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
    let (_listener, archive) = client(Duration::from_millis(50), &[]);
    assert_fails(archive.list(), "timed out");
    assert_fails(play(&[("GET", 200, "<html>{request}</html>")], |it| it.list()), "an S3 server");
    assert_fails(play(&[("GET", 301, "{request}")], |it| it.list()), "check AWS_REGION");
}

#[test]
fn download_outlasts_throttling_and_broken_connections() {
    let throttled = [("GET", 503, "<Error><Code>SlowDown</Code></Error>"); 4];
    let broken = [
        ("GET", 200, "abc|defgh"),
        ("GET", 0, ""),
        ("GET bytes=2-", 206, "cde|fgh"),
        // A server may ignore the range.
        ("GET bytes=4-", 200, "ab|cdefgh"),
        ("GET bytes=4-", 200, "abcdefgh"),
    ];
    assert_eq!(play(&[&throttled[..], &broken].concat(), |it| download(&it)).unwrap(), "abcdefgh");
    let replaced = [broken[0], ("GET", 206, "etag: other^CDEFGH")];
    assert_fails(play(&replaced, |it| download(&it)), "replaced");
}

#[test]
fn requests_are_signed_for_the_region_that_the_server_names() {
    for (status, refusal) in [
        (301, "x-amz-bucket-region: eu-north-1^"),
        (400, "<Error><Region>eu-north-1</Region></Error>"),
    ] {
        let moved = ("GET eu-north-1", 200, "x");
        let steps = [("GET us-east-1", status, refusal), moved, moved];
        assert_eq!(play(&steps, |it| download(&it).and_then(|_| download(&it))).unwrap(), "x");
    }
}

#[test]
fn web_identity_gets_keys_and_renews_them_with_the_current_token() {
    let files = Directory::new();
    let token = files.join("token");
    let variables = [
        ("AWS_ACCESS_KEY_ID", ""),
        ("AWS_SECRET_ACCESS_KEY", ""),
        ("AWS_ROLE_ARN", "backups"),
        ("AWS_WEB_IDENTITY_TOKEN_FILE", token.to_str().unwrap()),
    ];
    let [old, new] = [2001, 2999].map(|year| {
        format!(
            "<Credentials><AccessKeyId>id{year}</AccessKeyId><SessionToken>t{year}</SessionToken>\
             <SecretAccessKey>s3cret</SecretAccessKey><Expiration>{year}-01-01T00:00:00Z\
             </Expiration></Credentials>"
        )
    });
    let [busy, denied] = ["Throttling", "AccessDenied"].map(|code| {
        format!("<ErrorResponse><Error><Code>{code}</Code>{{request}}</Error></ErrorResponse>")
    });
    let steps = [
        ("POST", 400, &*busy),
        ("POST AssumeRoleWithWebIdentity", 400, "<Error><Code>InvalidIdentityToken</Code></Error>"),
        ("POST AssumeRoleWithWebIdentity RoleArn=backups WebIdentityToken=s3cret1", 200, &old),
        ("GET Credential=id2001 Security-Token=t2001", 200, "x"),
        ("POST WebIdentityToken=s3cret2", 200, &new),
        ("GET Credential=id2999", 200, "x"),
        ("GET Credential=id2999", 400, "<Error><Code>ExpiredToken</Code></Error>"),
        ("POST", 403, &denied),
    ];
    play_with(&variables, &steps, |archive| {
        assert_fails(download(&archive), "AWS_WEB_IDENTITY_TOKEN_FILE");
        for text in ["\u{feff}s3cret1\r\n", "s3cret2"] {
            std::fs::write(&token, text).unwrap();
            assert_eq!(download(&archive).unwrap(), "x");
        }
        assert_fails(download(&archive), "AccessDenied: check AWS_ROLE_ARN");
    });
}
