// Package clients tests pgx, which prepares every statement and uses the binary format.
package clients

import (
	"context"
	"database/sql"
	"errors"
	"reflect"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"
	_ "github.com/jackc/pgx/v5/stdlib"
)

type widget struct {
	ID     int64
	Name   string
	Weight float64
	Price  string
	Made   time.Time
	Tags   map[string]any
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func equal(t *testing.T, actual, expected any) {
	t.Helper()
	if !reflect.DeepEqual(actual, expected) {
		t.Fatalf("got %v, want %v", actual, expected)
	}
}

func TestPool(t *testing.T) {
	ctx := context.Background()
	pool := must(pgxpool.New(ctx, ""))
	defer pool.Close()
	equal(t, pool.Ping(ctx), nil)
	must(pool.Exec(ctx, `create table widgets (id bigserial primary key, name varchar(20) not null unique,
		weight double precision, price numeric(8, 2), made timestamp, tags jsonb)`))

	first := widget{1, "bolt", 0.25, "1.50", time.Date(2026, 1, 2, 3, 4, 5, 6000, time.UTC), map[string]any{"size": 8.0}}
	insert := "insert into widgets (name, weight, price, made, tags) values ($1, $2, $3, $4, $5)"
	must(pool.Exec(ctx, insert, first.Name, first.Weight, first.Price, first.Made, first.Tags))
	for _, mode := range []pgx.QueryExecMode{pgx.QueryExecModeCacheStatement, pgx.QueryExecModeExec, pgx.QueryExecModeSimpleProtocol} {
		rows := must(pool.Query(ctx, "select * from widgets where id = any($1)", mode, []int64{1, 2}))
		equal(t, must(pgx.CollectRows(rows, pgx.RowToStructByName[widget])), []widget{first})
	}

	copied := pgx.CopyFromRows([][]any{{"nut", 1.0}, {"screw", nil}})
	equal(t, must(pool.CopyFrom(ctx, pgx.Identifier{"widgets"}, []string{"name", "weight"}, copied)), int64(2))

	var total float64
	equal(t, pgx.BeginFunc(ctx, pool, func(tx pgx.Tx) error {
		batch := &pgx.Batch{}
		batch.Queue("update widgets set weight = weight * $1", 2)
		batch.Queue("select sum(weight) from widgets").QueryRow(func(row pgx.Row) error { return row.Scan(&total) })
		return tx.SendBatch(ctx, batch).Close()
	}), nil)
	equal(t, total, 2.5)

	var violation *pgconn.PgError
	_, err := pool.Exec(ctx, insert, "nut", nil, nil, nil, nil)
	equal(t, errors.As(err, &violation), true)
	equal(t, []string{violation.Code, violation.ConstraintName}, []string{"23505", "widgets_name_key"})
}

func TestDatabaseSQL(t *testing.T) {
	db := must(sql.Open("pgx", ""))
	defer db.Close()
	var greeting string
	equal(t, db.QueryRow("select 'Hello, ' || $1", "world").Scan(&greeting), nil)
	equal(t, greeting, "Hello, world")
}
