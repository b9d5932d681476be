package main

import "encoding/binary"

const phraseSize = 24

// phrase is a short text that is likely to come again. To compare it takes less time than to read its tokens.
type phrase struct {
	bits   [phraseSize / 8]uint64 // the text, and whatever followed it
	length int                    // 0: no text has this phrase
}

// masks has the bits that count in a phrase of each length.
var masks = func() (masks [32][phraseSize / 8]uint64) {
	for length := range phraseSize + 1 {
		for place := range length {
			masks[length][place/8] |= 0xff << (place % 8 * 8)
		}
	}
	return masks
}()

func phraseOf(text string) (p phrase) {
	s := newScanner(json, text)
	s.at = len(text)
	s.remember(&p, 0)
	return p
}

// remember makes a phrase of what the scanner has read since start.
func (s *scanner) remember(p *phrase, start int) {
	text := (*[phraseSize]byte)(s.text[start:])
	p.bits[0] = binary.LittleEndian.Uint64(text[:])
	p.bits[1] = binary.LittleEndian.Uint64(text[8:])
	p.bits[2] = binary.LittleEndian.Uint64(text[16:])
	if p.length = s.at - start; p.length > phraseSize {
		p.length = 0
	}
}

// has skips the phrase if it comes next.
func (s *scanner) has(p *phrase) bool {
	text, mask := (*[phraseSize]byte)(s.text[s.at:]), &masks[p.length&31]
	difference := (binary.LittleEndian.Uint64(text[:])^p.bits[0])&mask[0] |
		(binary.LittleEndian.Uint64(text[8:])^p.bits[1])&mask[1] |
		(binary.LittleEndian.Uint64(text[16:])^p.bits[2])&mask[2]
	if difference != 0 {
		return false
	}
	s.at += p.length
	return p.length > 0
}
