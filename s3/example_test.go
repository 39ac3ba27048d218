package s3_test

import (
	"context"
	"log"
	"strings"

	"github.com/aws/aws-sdk-go-v2/config"
	awss3 "github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/liap-tui/savepoint/backup"
	"github.com/liap-tui/savepoint/s3"
)

// This example makes s3://bucket/prefix use the application's own client. Register it before the
// database is opened.
func ExampleNew() {
	cfg, err := config.LoadDefaultConfig(context.Background(), config.WithSharedConfigProfile("backups"))
	if err != nil {
		log.Fatal(err)
	}
	client := awss3.NewFromConfig(cfg, func(o *awss3.Options) { o.UseAccelerate = true })
	backup.Register("s3", func(url string) (backup.Target, error) {
		bucket, prefix, _ := strings.Cut(strings.TrimPrefix(url, "s3://"), "/")
		return s3.New(client, bucket, prefix)
	})
}
