package main

// This import is for settings such as BACKUP_URL=s3://bucket/path. If you do not use S3, delete the
// file and run "go mod tidy", which makes builds faster.
import _ "github.com/liap-tui/savepoint/s3"
