//! A column of a page: one value for each document, up to the last that has one.

/// Sets a value of a column, which has `none` for the documents between its end and this one.
pub fn put<T: Clone>(column: &mut Vec<T>, place: usize, value: T, none: T) {
    if column.len() <= place {
        column.reserve_exact((place + 1).next_power_of_two() - column.len());
        column.resize(place + 1, none);
    }
    column[place] = value;
}
