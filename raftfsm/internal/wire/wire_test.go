package wire

import (
	"encoding/binary"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	logv1 "github.com/carillon-timers/carillon/proto/carillonlog/v1"
)

func TestWhatIsWrittenIsReadBack(t *testing.T) {
	t.Parallel()
	rng := rand.New(rand.NewPCG(1, 0))
	for range 2000 {
		number := int64(rng.Uint64()) >> rng.IntN(64)
		text := strings.Repeat("é", rng.IntN(200))
		pairs := make([]*logv1.Pair, 1+rng.IntN(4))
		for i := range pairs {
			pairs[i] = &logv1.Pair{Key: strconv.Itoa(i), Value: strings.Repeat("v", rng.IntN(200))}
		}
		b := AppendPairs(AppendText(binary.AppendVarint(nil, number), text), pairs)
		if want := VarintLen(number) + UvarintLen(uint64(len(text))) + len(text) + PairsLen(pairs); len(b) != want {
			t.Fatalf("wrote %d bytes, measured %d", len(b), want)
		}
		gotNumber, b := CutVarint(append(b, '!'))
		gotText, b := CutText(b)
		encoded, rest := CutPairs(b)
		samePairs := slices.EqualFunc(ReadPairs(encoded, nil), pairs, func(a, b *logv1.Pair) bool { return proto.Equal(a, b) })
		if gotNumber != number || gotText != text || !samePairs || string(rest) != "!" {
			t.Fatalf("got %d, %q and %q before %q; want %d, %q and %v", gotNumber, gotText, encoded, rest, number, text, pairs)
		}
		if !HasPairs(encoded, pairs[rng.IntN(len(pairs)):]) || HasPairs(encoded, []*logv1.Pair{{Key: "0", Value: "other"}}) {
			t.Fatalf("HasPairs is wrong about %v", pairs)
		}
	}
}
