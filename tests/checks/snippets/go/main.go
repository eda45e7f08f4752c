// Submits the claims that the arguments name, with the manual's Go function.
package main

import (
	"context"
	"fmt"
	"log"
	"os"

	"github.com/google/uuid"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
)

func main() {
	ctx := context.Background()
	pool, err := pgxpool.New(ctx, "")
	if err != nil {
		log.Fatal(err)
	}
	defer pool.Close()

	for _, id := range os.Args[1:] {
		if err := SubmitClaim(ctx, pool, id, "1250.50", "USD"); err != nil {
			fmt.Printf("failed %s: %v\n", id, err)
		}
	}
}

// snippet: go
