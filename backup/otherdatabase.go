package backup

import (
	"fmt"
	"regexp"
	"strings"
)

// rejectOther records that the target belongs to another database, and returns an error that
// matches ErrOther. The usual cause is a server that has lost its disk and started with a new file.
func (c *service) rejectOther() error {
	restore := "restore the file with backup.Restore and the same Target"
	if d, ok := c.opt.Target.(dir); ok {
		restore = fmt.Sprintf("run `savepoint restore %s -from %s`", shellWord(c.path), shellWord(string(d)))
	} else if c.opt.URL != "" {
		restore = "restart the server"
	}
	err := fmt.Errorf("%w, so nothing is backed up. To keep both databases, give this one a different backup location. "+
		"To get that database back, without the machines of this one, stop the server, move %s aside, and %s", ErrOther, c.path, restore)
	c.mu.Lock()
	known := c.stats.OtherDatabase
	c.stats.OtherDatabase = true
	c.stats.Error = err.Error()
	c.mu.Unlock()
	if !known {
		c.log.Error("the continuous backup belongs to another database, so this database is not being backed up", "error", err)
	}
	return err
}

var plainWord = regexp.MustCompile(`^[\w./:-]+$`)

// shellWord quotes a path for a shell, if it needs that.
func shellWord(path string) string {
	if plainWord.MatchString(path) {
		return path
	}
	return "'" + strings.ReplaceAll(path, "'", `'\''`) + "'"
}
