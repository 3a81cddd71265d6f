// Command app stands for a web application. Like many, it logs in to its database for each request.
package main

import (
	"fmt"
	"log"
	"net/http"
	"os"
	"os/exec"
)

func main() {
	log.Fatal(http.ListenAndServe(":80", http.HandlerFunc(order)))
}

// order stores an order, and answers with its number.
func order(w http.ResponseWriter, r *http.Request) {
	const insert = "INSERT INTO orders DEFAULT VALUES RETURNING id"
	out, err := exec.Command("psql", os.Getenv("DATABASE_URL"), "--no-password", "-qAtc", insert).CombinedOutput()
	if err != nil {
		http.Error(w, string(out), http.StatusInternalServerError)
		return
	}
	fmt.Fprintf(w, "hello from order %s", out)
}
