package sun

import (
	"bytes"
	"image"
	"image/color"
	"image/png"
	"math/rand/v2"
)

// Size is the width and height of a picture.
const Size = 1024

const (
	radius     = Size * 3 / 8 // the sun's radius in pixels
	noise      = 32           // what the sensor adds to each pixel is below that
	flareLevel = 200          // brightness of a flare, without noise
	flareEvery = 7            // pictures
)

// Expose returns the pixels of picture n: a noisy disk with bright regions that wander over it, one
// of which flares up now and then. The same n gives the same picture, so that anybody can check
// what has become of it.
func Expose(n uint64) []byte {
	light := make([]int, Size*Size)
	for i := range light {
		dx, dy := i%Size-Size/2, i/Size-Size/2
		if d := dx*dx + dy*dy; d < radius*radius {
			light[i] = 40 + 30*d/(radius*radius) // the corona shines brightest at the edge
		} else {
			light[i] = 60 * radius * radius / d * radius / Size
		}
	}
	for region := range 4 {
		x := (int(n)*5+region*331)%(3*radius/2) - 3*radius/4
		peak := 90
		if n%flareEvery == 0 && region == int(n/flareEvery)%4 {
			peak = 400
		}
		shine(light, Size/2+x, Size/2+(region*2-3)*radius/5, peak)
	}
	random := rand.New(rand.NewPCG(n, 0))
	pixels := make([]byte, len(light))
	var dice uint64
	for i, l := range light {
		if i%8 == 0 {
			dice = random.Uint64()
		}
		pixels[i] = byte(min(l+int(dice%noise), 255))
		dice >>= 8
	}
	return pixels
}

// shine adds a bright region around x, y.
func shine(light []int, x, y, peak int) {
	const size = 12
	for py := max(y-16*size, 0); py < min(y+16*size, Size); py++ {
		for px := max(x-16*size, 0); px < min(x+16*size, Size); px++ {
			d := (px-x)*(px-x) + (py-y)*(py-y)
			light[py*Size+px] += peak * size * size / (size*size + d)
		}
	}
}

// Develop removes the noise, gives the picture colours, and tells whether the sun flares.
func Develop(pixels []byte) (picture []byte, flare bool, err error) {
	out := image.NewPaletted(image.Rect(0, 0, Size, Size), colours)
	for y := 1; y < Size-1; y++ {
		for x := 1; x < Size-1; x++ {
			sum := 0
			for i := (y-1)*Size + x; i <= (y+1)*Size+x; i += Size {
				sum += int(pixels[i-1]) + int(pixels[i]) + int(pixels[i+1])
			}
			light := max(sum/9-noise/2, 0)
			flare = flare || light > flareLevel
			out.Pix[y*Size+x] = byte(light / 4)
		}
	}
	var b bytes.Buffer
	err = (&png.Encoder{CompressionLevel: png.BestSpeed}).Encode(&b, out)
	return b.Bytes(), flare, err
}

// colours go from black over orange to white.
var colours = func() (p color.Palette) {
	for i := range 64 {
		p = append(p, color.RGBA{R: uint8(min(i*8, 255)), G: uint8(min(i*4, 255)), B: uint8(max(i*8-255, 0)), A: 255})
	}
	return p
}()
