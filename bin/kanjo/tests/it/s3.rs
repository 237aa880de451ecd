//! Backups in a stand-in for S3 that has its limits: pages, object lock, throttling and outages.

use crate::recovery::{Site, node_line};
use kanjo_testing::http::{Request, Response, serve};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

const HEADERS: &str = "etag: \"1\"\r\nlast-modified: Thu, 01 Jan 2026 00:00:00 GMT\r\n";
const BACK_UP: &str = "backup --to s3://bucket/b --key keys/backup.key --data bank";
const RESTORE: &str = "restore --from s3://bucket/b --key keys/restore.key --data";
const CONTINUOUS: &str = "--backup-to s3://bucket/b --backup-key keys/backup.key";

#[derive(Default)]
struct Bucket {
    objects: BTreeMap<String, Vec<u8>>,
    /// The objects that were asked for; an empty name is a listing.
    requests: Vec<String>,
    /// The number of further requests that get `SlowDown`.
    throttled: usize,
    /// The start of the names that are forbidden.
    forbidden: Option<String>,
}

impl Bucket {
    fn list(&self, query: &str) -> Vec<u8> {
        let value = |name: &str| {
            let value = query.split('&').find_map(|it| it.strip_prefix(name)?.strip_prefix('='));
            value.map(|it| it.replace("%2F", "/"))
        };
        let prefix = value("prefix").unwrap_or_default();
        let after = value("continuation-token").or(value("start-after")).unwrap_or_default();
        let found = self.objects.range(after.clone().max(prefix.clone())..);
        let found = found.filter(|it| *it.0 != after).take_while(|it| it.0.starts_with(&prefix));
        let page: Vec<_> = found.take(1_000).collect();
        let item = |(key, bytes): &(&String, &Vec<u8>)| match value("delimiter") {
            Some(_) => {
                let folder = key[prefix.len()..].split('/').next().unwrap();
                format!("<CommonPrefixes><Prefix>{prefix}{folder}/</Prefix></CommonPrefixes>")
            }
            None => format!(
                "<Contents><Key>{key}</Key><Size>{}</Size>\
                 <LastModified>2026-01-01T00:00:00Z</LastModified></Contents>",
                bytes.len()
            ),
        };
        let items: String = page.iter().map(item).collect();
        let token = |key| format!("<NextContinuationToken>{key}</NextContinuationToken>");
        let more = page.get(999).map(|it| token(it.0)).unwrap_or_default();
        format!("<ListBucketResult>{items}{more}</ListBucketResult>").into_bytes()
    }

    fn answer(&mut self, Request { method, target, headers, body }: Request) -> Response {
        let (path, query) = target.split_once('?').unwrap_or((&target, ""));
        let key = path.strip_prefix("/bucket/").unwrap_or_default().to_owned();
        let status = |status| (status, HEADERS, Vec::new());
        if self.throttled > 0 {
            self.throttled -= 1;
            return (503, "retry-after: 0\r\n", b"<Error><Code>SlowDown</Code></Error>".into());
        } else if self.forbidden.as_ref().is_some_and(|it| key.starts_with(it)) {
            return status(403);
        }
        self.requests.push(key.clone());
        match (method.as_str(), self.objects.get(&key)) {
            // A bucket with a default retention requires a checksum.
            ("PUT", _) if !headers.contains_key("x-amz-checksum-sha256") => status(400),
            ("PUT", Some(_)) => status(412),
            ("PUT", None) => {
                self.objects.insert(key, body);
                status(200)
            }
            _ if key.is_empty() => (200, HEADERS, self.list(query)),
            (_, Some(bytes)) => (200, HEADERS, bytes.clone()),
            (_, None) => status(404),
        }
    }

    fn segments(&self) -> Vec<String> {
        self.objects.keys().filter(|it| it.starts_with("b/blocks/")).cloned().collect()
    }
}

struct Rig {
    site: Site,
    bucket: Arc<Mutex<Bucket>>,
}

impl Rig {
    /// Backs a ledger up after each of four payments.
    fn new() -> Self {
        let (mut site, bucket) = (Site::new(), Arc::<Mutex<Bucket>>::default());
        let served = bucket.clone();
        site.env = vec![
            ("AWS_ENDPOINT", serve(move |request| served.lock().unwrap().answer(request)).unwrap()),
            ("AWS_ALLOW_HTTP", "true".to_owned()),
            ("AWS_ACCESS_KEY_ID", "kanjo".to_owned()),
            ("AWS_SECRET_ACCESS_KEY", "secret".to_owned()),
        ];
        site.ok("init bank --no-passphrase");
        let node = site.start("--data bank");
        for _ in 0..4 {
            site.ok("token issue VSM operator 1");
            site.ok(BACK_UP);
        }
        node.stop();
        Self { site, bucket }
    }

    fn bucket(&self) -> MutexGuard<'_, Bucket> {
        self.bucket.lock().unwrap()
    }
}

#[test]
fn an_old_disk_does_not_start_however_long_or_unreachable_its_backup_is() {
    let rig = Rig::new();
    rig.site.ok(&format!("{RESTORE} old --height 1"));
    rig.site.ok("restore confirm --data old --accept-data-loss");
    let start = node_line(&format!("--data old {CONTINUOUS}"));
    let fillers = (0..50_000).map(|it| (format!("b/blocks/{:020}.{it:05}", 0), Vec::new()));
    rig.bucket().objects.extend(fillers);
    rig.bucket().requests.clear();
    rig.site.fails(&start, "old copy");
    assert!(rig.bucket().requests.len() <= 5, "{:?}", rig.bucket().requests);

    rig.bucket().forbidden = Some(String::new());
    rig.site.fails(&start, "cannot compare the node with its backup");
    rig.bucket().forbidden = None;
    rig.site.ok(BACK_UP);
    rig.site.ok(&format!("{RESTORE} new"));
}

#[test]
fn a_restore_waits_while_it_is_throttled_and_resumes_after_a_failure() {
    let rig = Rig::new();
    let segments = rig.bucket().segments();
    let tip = rig.site.ok("backup show --from s3://bucket/b --key keys/backup.key")["tip"].take();
    let interrupt = || {
        rig.bucket().forbidden = segments.last().cloned();
        rig.site.fails(&format!("{RESTORE} new"), "repeat the command");
        rig.site.shell("test ! -e new; test \"$(ls -A .new.kanjo-restore)\" = .download");
        rig.bucket().forbidden = None;
        rig.bucket().requests.clear();
    };
    interrupt();
    rig.bucket().throttled = 7;
    assert_eq!(rig.site.ok(&format!("{RESTORE} new"))["tip"], tip);
    rig.site.shell("test ! -e .new.kanjo-restore; test ! -e new/.download; rm -r new");
    let take_reads = || rig.bucket().requests.drain(..).filter(|it| *it == segments[0]).count();
    let resumed_reads = take_reads();
    rig.site.ok(&format!("{RESTORE} fresh"));
    assert_eq!(resumed_reads + 1, take_reads(), "the first segment was not downloaded again");

    // Blocks beyond the point of a later restore are not kept.
    interrupt();
    assert_eq!(rig.site.ok(&format!("{RESTORE} new --height 1"))["tip"]["height"], 1);
    assert_eq!(rig.site.ok("verify --data new")["ok"], true);
}
