package read_test

import "regexp"

// notThere matches the message for machines whose first records are not in the database.
var notThere = regexp.MustCompile(`savepoint: .* (not|no longer) in the database.*\n`)
