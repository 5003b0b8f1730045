package main

import (
	"context"
	"database/sql"
	"errors"
	"testing"

	"gorm.io/driver/mysql"
	"gorm.io/gorm"

	"github.com/quorumlock/quorumlock/quorum/quorumtest/testkit"
	"github.com/quorumlock/quorumlock/redlock/fence"
)

// A Wallet has a column for the newest token. The tag "->" keeps GORM from writing that column.
type Wallet struct {
	ID      int64
	Balance int64
	Fence   int64 `gorm:"->;not null;default:0"`
}

// credit adds to a balance. tokens comes from fence.NewColumn(dialect, "wallets", "id", "fence").
func credit(ctx context.Context, db *gorm.DB, tokens *fence.Column, token uint64, id, amount int64) error {
	return db.WithContext(ctx).Transaction(func(tx *gorm.DB) error {
		if err := tokens.Register(ctx, tx.Statement.ConnPool, id, token); err != nil {
			return err
		}
		var wallet Wallet
		if err := tx.First(&wallet, id).Error; err != nil {
			return err
		}
		return tx.Model(&wallet).Updates(map[string]any{"balance": wallet.Balance + amount}).Error
	})
}

// testGORM checks the recipe of docs/reference/fencing.md, and that its warning of Save is still true.
func testGORM(t *testing.T, pool *sql.DB) {
	db, err := gorm.Open(mysql.New(mysql.Config{Conn: pool}))
	testkit.Must(t, err)
	testkit.Must(t, db.AutoMigrate(&Wallet{}))
	testkit.Must(t, db.Create(&Wallet{ID: 42, Balance: 100}).Error)
	tokens, err := fence.NewColumn(fence.MySQL, "wallets", "id", "fence")
	testkit.Must(t, err)
	testkit.Must(t, credit(t.Context(), db, tokens, realToken, 42, 5))
	err = credit(t.Context(), db, tokens, realToken-1, 42, 10)
	if got := query(t, pool, "SELECT balance FROM wallets"); !errors.Is(err, fence.ErrStale) || got != 105 {
		t.Errorf("after a credit with an older token: balance %d and error %v, want 105 and ErrStale", got, err)
	}
	testkit.Must(t, db.Where("fence <= ?", realToken-1).Save(&Wallet{ID: 42, Balance: 1}).Error)
	if got := query(t, pool, "SELECT balance FROM wallets"); got != 1 {
		t.Errorf("the balance is %d, so Save has obeyed its condition: update docs/reference/fencing.md", got)
	}
}
