# Reports on a mirror. bin/kanjo-sql/tests/it/mirror.rs builds them.
name: reports
profile: reports
flags:
  send_anonymous_usage_stats: false
