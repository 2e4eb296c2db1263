package histogram

import "testing"

func TestHistogram(t *testing.T) {
	t.Parallel()
	for _, v := range []int64{0, 1, 7, 8, 9, 15, 16, 17, 100, 1000, 12345, 1 << 20, 1<<36 - 1} {
		i := bucketOf(v)
		if v > BucketBound(i) || i > 0 && v <= BucketBound(i-1) {
			t.Errorf("%d is in bucket %d, which ends at %d", v, i, BucketBound(i))
		}
		if i > 8 && float64(BucketBound(i)) > float64(v)*1.125+1 {
			t.Errorf("bucket %d of %d ends at %d", i, v, BucketBound(i))
		}
	}
	if bucketOf(1<<62) != buckets-1 {
		t.Error("a value beyond the last bucket is not in it")
	}
	var h Histogram
	for i := range int64(1000) {
		h.Observe(i)
	}
	h.Observe(-5)
	s := h.Snapshot()
	if s.Count != 1001 || s.Max != 999 || s.Sum != 999*500 {
		t.Fatalf("%d values, max %d, sum %d", s.Count, s.Max, s.Sum)
	}
	for _, q := range []float64{0.5, 0.99, 1} {
		if got, want := float64(s.Quantile(q)), q*1000; got < want*0.99-1 || got > want*1.13 {
			t.Errorf("quantile %v is %v", q, got)
		}
	}
	s.Merge(s)
	if s.Count != 2002 || (Snapshot{}).Quantile(0.5) != 0 {
		t.Error("merge or empty quantile")
	}
}
