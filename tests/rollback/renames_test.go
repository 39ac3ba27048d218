//go:build slow

package rollback_test

import (
	"path/filepath"
	"testing"

	sp "github.com/liap-tui/savepoint"
)

func TestRenames_RenamedTwice(t *testing.T) {
	type cash struct {
		Cash int `msgpack:"Cash,alias:Coins"`
	}
	path := filepath.Join(t.TempDir(), "games.db")
	saveOnce(t, path, v1, goldPurse{1})
	saveOnce(t, path, v2, coinPurse{2})
	k := purseKind[cash](sp.V(2, 1, 0))
	k.Without = []string{"Gold"}
	requireRollback(t, path, k, cash{7}, goldPurse{7})
}

func TestRenames_AliasRemovedInNextMajor(t *testing.T) {
	type plain struct{ Coins int }
	path := filepath.Join(t.TempDir(), "games.db")
	saveOnce(t, path, v1, goldPurse{1})
	saveOnce(t, path, v2, coinPurse{2})
	m := unchangedFrom(v2)
	m.Event, m.Down = "bid", nil
	k := purseKind[plain](sp.V(3, 0, 0), m)
	k.Without = []string{"Gold"}
	requireRollback(t, path, k, plain{7}, goldPurse{7})
}

// 1.0.0 has renamed Gold to Coins and dropped the alias. 2.0.0 adds an unrelated Gold.
func TestRenames_NameReused(t *testing.T) {
	type plain struct {
		Coins int `msgpack:"Coins,omitempty"`
	}
	type both struct {
		Coins int `msgpack:"Coins,omitempty"`
		Gold  int
	}
	path := filepath.Join(t.TempDir(), "games.db")
	saveOnce(t, path, v1, coinPurse{1})
	saveOnce(t, path, v1, plain{2})
	requireRollback(t, path, purseKind[both](v2), both{0, 99}, plain{0}, "Gold")
}

// Gold was renamed to Coins, and then a new Gold was added, before 2.0.0 renamed that to Bars.
func TestRenames_NameReusedAndRenamed(t *testing.T) {
	type both struct{ Coins, Gold int }
	type bars struct {
		Coins int
		Bars  int `msgpack:"Bars,alias:Gold"`
	}
	path := filepath.Join(t.TempDir(), "games.db")
	saveOnce(t, path, v1, coinPurse{1})
	saveOnce(t, path, v1, both{2, 3})
	requireRollback(t, path, purseKind[bars](v2), bars{7, 8}, both{7, 8})
}
