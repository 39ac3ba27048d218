module github.com/liap-tui/savepoint/tools/crashimg

go 1.26
