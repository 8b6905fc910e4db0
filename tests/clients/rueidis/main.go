// Uses the cache and the locks of rueidis with its defaults, before and after a leader's death.
//
// Usage: rueidis HOST:PORT. It prints a line when the leader may die, and then reads one.
package main

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/redis/rueidis"
	"github.com/redis/rueidis/rueidislock"
)

const calls = 20

var ctx = context.Background()

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// awaitCached returns once the cache has a value. It would keep a stale one for an hour.
func awaitCached(client rueidis.Client, wanted string) {
	for end := time.Now().Add(30 * time.Second); time.Now().Before(end); {
		reply := client.DoCache(ctx, client.B().Get().Key("k").Cache(), time.Hour)
		if must(reply.ToString()) == wanted && reply.IsCacheHit() {
			return
		}
		time.Sleep(time.Millisecond)
	}
	panic("the cache never has " + wanted)
}

func countUnderLock(option rueidis.ClientOption) {
	locker := must(rueidislock.NewLocker(rueidislock.LockerOption{ClientOption: option}))
	defer locker.Close()
	count := 0
	var group sync.WaitGroup
	for range calls {
		group.Go(func() {
			_, release, err := locker.WithContext(ctx, "lock")
			defer must(release, err)()
			before := count
			time.Sleep(time.Millisecond)
			count = before + 1
		})
	}
	group.Wait()
	if count != calls {
		panic(fmt.Sprintf("%d of %d calls count", count, calls))
	}
}

func main() {
	option := rueidis.ClientOption{InitAddress: os.Args[1:]}
	reader, writer := must(rueidis.NewClient(option)), must(rueidis.NewClient(option))
	for _, value := range []string{"first", "second", "after the death", "last"} {
		if value == "after the death" {
			fmt.Println("ready")
			must(bufio.NewReader(os.Stdin).ReadString('\n'))
		}
		must(writer.Do(ctx, writer.B().Set().Key("k").Value(value).Build()).ToString())
		awaitCached(reader, value)
		countUnderLock(option)
	}
}
