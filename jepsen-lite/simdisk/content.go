package simdisk

import (
	"maps"
	"slices"
)

const sectorSize = 512

// content is the bytes of a file. It keeps them once, as processes see them, and beside them only what is needed to
// undo the unflushed writes. A flush therefore copies nothing.
type content struct {
	cached      []byte
	flushedSize int64

	// dirty and abandoned hold, by sector number, what the platter has in place of the cached sector. Missing bytes at
	// the end are zeros. The next flush writes the dirty sectors. Nothing writes those that a failed flush has abandoned.
	dirty     map[int64][]byte
	abandoned map[int64][]byte

	// beforeTruncation is the file as it was before a truncation that is not flushed, or nil.
	beforeTruncation *content
}

func durableContent(data []byte) content {
	return content{cached: data, flushedSize: int64(len(data))}
}

func (c *content) size() int64 { return int64(len(c.cached)) }

// sector returns the cached bytes of a sector, as far as the file has them.
func (c *content) sector(number int64) []byte {
	return c.cached[min(number*sectorSize, c.size()):min((number+1)*sectorSize, c.size())]
}

// write stores data, which is not empty, in the page cache.
func (c *content) write(data []byte, at int64) {
	end := at + int64(len(data))
	if c.dirty == nil {
		c.dirty = map[int64][]byte{}
	}
	for number := at / sectorSize; number*sectorSize < end; number++ {
		if old, found := c.abandoned[number]; found {
			c.dirty[number] = old
			delete(c.abandoned, number)
		} else if _, found := c.dirty[number]; !found {
			c.dirty[number] = slices.Clone(c.sector(number))
		}
	}
	if end > c.size() {
		c.cached = append(c.cached, make([]byte, end-c.size())...)
	}
	copy(c.cached[at:], data)
}

func (c *content) truncate() {
	before := c.beforeTruncation
	if before == nil {
		before = new(*c)
	}
	*c = content{beforeTruncation: before}
}

func (c *content) flush() {
	c.flushedSize = c.size()
	c.dirty = nil
	c.beforeTruncation = nil
}

func (c *content) failFlush() {
	if c.abandoned == nil {
		c.abandoned = map[int64][]byte{}
	}
	maps.Copy(c.abandoned, c.dirty)
	c.dirty = nil
}

func (c *content) flip(bit int64) {
	at, mask := bit/8, byte(1)<<(bit%8)
	c.cached[at] ^= mask
	for _, old := range [][]byte{c.dirty[at/sectorSize], c.abandoned[at/sectorSize]} {
		if at%sectorSize < int64(len(old)) {
			old[at%sectorSize] ^= mask
		}
	}
}

// settle leaves what survives a power cut, and returns the number of sectors lost. The length and each sector survive
// independently, so a file that grew may have zeros in it. A truncation that is lost takes the later writes with it.
func (c *content) settle(luck luck) (lost int) {
	if c.beforeTruncation != nil && !luck.survives() {
		lost = len(c.dirty) + len(c.abandoned)
		*c = *c.beforeTruncation
		return lost + c.settle(luck)
	}
	size := c.survivingSize(luck)
	for _, number := range slices.Sorted(maps.Keys(c.dirty)) {
		if number*sectorSize >= size || !luck.survives() {
			c.restore(number, c.dirty[number])
			lost++
		}
	}
	for number, old := range c.abandoned {
		c.restore(number, old)
		lost++
	}
	*c = durableContent(c.cached[:size])
	return lost
}

// survivingSize keeps all of the unflushed growth, or a part that ends with a sector, or none.
func (c *content) survivingSize(luck luck) int64 {
	switch {
	case c.size() == c.flushedSize || luck.survives():
		return c.size()
	case luck.survives():
		reached := c.flushedSize + luck.random.Int64N(c.size()-c.flushedSize)
		return max(c.flushedSize, reached-reached%sectorSize)
	default:
		return c.flushedSize
	}
}

func (c *content) restore(number int64, old []byte) {
	sector := c.sector(number)
	clear(sector)
	copy(sector, old)
}
