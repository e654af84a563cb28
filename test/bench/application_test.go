package bench

import (
	"errors"
	"testing"
	"time"
)

func TestLongestGap(t *testing.T) {
	var receipts []receipt
	for _, s := range []int64{0, 50, 51, 58, 59, 62} {
		receipts = append(receipts, receipt{done: time.Unix(s, 0)})
	}
	for from, want := range map[int64]time.Duration{1: 50, 50: 7, 57: 7, 58: 3, 62: 0} {
		if got := longestGap(receipts, time.Unix(from, 0)); got != want*time.Second {
			t.Errorf("from %d s: got %v, want %v", from, got, want*time.Second)
		}
	}
}

func TestCheckReceipts(t *testing.T) {
	receipts := []receipt{{id: 7}, {id: 9}}
	if err := checkReceipts(receipts, [][]string{{"7"}, {"8"}, {"9"}}); err != nil {
		t.Errorf("with a row that was not confirmed: got %v, want no error", err)
	}
	if err := checkReceipts(receipts, [][]string{{"8"}, {"9"}}); !errors.Is(err, errLost) {
		t.Errorf("without a confirmed row: got %v, want %v", err, errLost)
	}
}
