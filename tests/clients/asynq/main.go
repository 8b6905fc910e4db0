// Asynq; see ../job_libraries.py.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/hibiken/asynq"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func note(job, event string) {
	journal := must(os.OpenFile("journal", os.O_APPEND|os.O_WRONLY, 0))
	defer journal.Close()
	fmt.Fprintln(journal, job, event)
}

func work(_ context.Context, task *asynq.Task) error {
	job := string(task.Payload())
	note(job, "began")
	if strings.HasPrefix(job, "hanging") {
		time.Sleep(time.Hour)
	}
	if strings.HasPrefix(job, "doomed") {
		return errors.New("as planned")
	}
	note(job, "done")
	return nil
}

func main() {
	server := must(asynq.ParseRedisURI(os.Getenv("URL")))
	jobs := os.Args[1:]
	switch {
	case len(jobs) == 0:
		inspector := asynq.NewInspector(server)
		it := must(inspector.GetQueueInfo("mail"))
		json.NewEncoder(os.Stdout).Encode(map[string]int{
			"waiting": it.Pending, "active": it.Active, "scheduled": it.Scheduled + it.Retry,
			"failed": it.Archived, "workers": len(must(inspector.Servers())),
		})
	case jobs[0] == "--work":
		config := asynq.Config{Concurrency: 1, Queues: map[string]int{"mail": 1}}
		panic(asynq.NewServer(server, config).Run(asynq.HandlerFunc(work)))
	default:
		client := asynq.NewClient(server)
		for _, job := range jobs {
			options := []asynq.Option{asynq.Queue("mail"), asynq.MaxRetry(0)}
			if strings.HasPrefix(job, "later") {
				options = append(options, asynq.ProcessIn(time.Hour))
			}
			must(client.Enqueue(asynq.NewTask("run", []byte(job)), options...))
		}
	}
}
